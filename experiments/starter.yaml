# Start here: twelve design teams train a linear probe on their icons. Keys that are left out get the method's best
# values, so `--set method=fedlalr` is enough to try another.
name: starter
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}  # for photographs: google/siglip-base-patch16-224
method: logistic

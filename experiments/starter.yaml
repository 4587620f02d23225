# Start here: twelve design teams train a linear probe on their icons. Keys that are left out get the method's best
# values, so `--set method=fedlalr` is enough to try another.
name: starter
defaults: "0.39"
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}  # for photographs: google/siglip-base-patch16-224
method: logistic

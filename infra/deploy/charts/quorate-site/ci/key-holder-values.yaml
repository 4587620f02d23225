role: key-holder

"""`quorate label`: labels an archive, batch by batch. Everything stays on this machine. Start reading at `session`.

opening       makes a session from a folder and the user's options; `classes` settles the names of the classes
listing       lists the images; `patients` groups them, and `earlier` finds the labels that exist
table         reads and writes the table; `saved_labels` saves each answer, and `record` what a later session needs
batches       the random order, and its share of each batch
learner       chooses the other images; `encoder` supplies its features, `joint_model` helps, and `accuracy` scores
answers       hands a batch to another tool, and reads the answers
server        the page in the browser
"""

"""`quorate label`: labels an archive, batch by batch. Everything stays on this machine. Start reading at `session`.

opening       makes a session from a folder and the user's options; `classes` settles the names of the classes
listing       lists the images; `patients` groups them, and `earlier` finds the labels that exist
labels        what the log says about each image; `log_file` stores the `events`, and `history` replays them
table_view    keeps the `table` a view of the log, and `edits` finds what people have changed; `new_rows` fills it
table_questions  asks which images its rows mean, and which of its labels do not count
record        the options of the last session; `unlogged` logs what was stored beside a table without a log
assignments   the batches of all `labellers`
batches       the random order, and its share of each batch
learner       chooses the other images; `encoder` supplies its features, `joint_model` helps, and `accuracy` scores
answers       hands a batch to another tool, and takes its `answer_rows`; `named_pictures` finds their images
at_site       the classes of a site's federation; `next_step` says what to do with the labels, there or elsewhere
server        the page in the browser
"""

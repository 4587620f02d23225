"""Reads folders and tables. A `Recipe` says which fields have which roles, and gives one row for each image.

recipe         what to read; `fields` has the kinds of fields, and `data_params` converts from and to an experiment
field_values   lists the images, and finds the values of a field; `tables` opens tables, and `join` matches their rows
row_images     says which image a row means; `stored_hashes` follows one that has moved
label_log      stops at a table of `quorate label` that lacks newer answers of its log
formats        turns the `document` of a labelling tool into a plain table
doubts         stops at labels that may not be meant, with the error in `unsure`
caption_files  reads the captions in a text file beside each image
cells          the rules for ids, labels and missing values
label_columns  reads a column of 0 and 1 for each label; `label_cells` and `unknown_labels` say what a cell means
selection_column  reads the column that says which images a model chose for labelling
strays         finds the files that lie at another level than the class folders
rows           applies a recipe: each image's labels, owner, group and split, or why it is left out
loader         checks the files of these rows, and builds the `Images`
old_keys       translates `columns` and tables in `groups`, so that older experiments keep their splits
"""

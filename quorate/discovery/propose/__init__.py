"""Step 1: lists the fields of a user's files, and proposes recipes for them. Start reading at `search`.

files     lists the images without their `masks`, and holds their tables and fields
folders   proposes layouts; `levels` says what the names of folders suggest
tables    proposes main tables; `sheets` opens one, `columns` guesses its roles from their `titles`, and `table_rows`
          finds its images
captions  proposes the text files beside the images, and decides between captions and classes
fields    the fields of paths; `joined_fields` adds those of tables, whose keys `join_search` finds
roles     lays the `chosen_fields` of `--role` over the best proposal; `layout_roles` fits its layout to them
search    ranks the proposals, and asks about `rivals`; `split_lists`, `renames` and `groups` then complete the best one
"""

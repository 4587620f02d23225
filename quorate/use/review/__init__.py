"""`quorate review`: finds the images whose labels are probably wrong. Everything stays on this machine.

It needs no trained model: `learning.linear.left_out_scores` fits its own. `suspects` ranks the images, and
`corrections` writes the table. For `--apply`, `saved_file` merges the page's answers, and `data_section` names the
table.
"""

"""A client's part of differential privacy and secure aggregation (docs/privacy.md).

`protected_update` turns an update into what is sent, with the steps in `learning.privacy`. With privacy per image or
group, `answers` bounds a site's spending, and `noisy_counts` makes the scores that may leave. `usable_images` leaves
out what would make a task fail, and `weak_units` warns the owner of look-alikes. `look_alike_question` asks about these
before a site starts, and `group_table` fixes the answer.
"""

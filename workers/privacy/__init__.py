"""What a site keeps and checks for differential privacy (docs/privacy.md). `quorate.protection` adds the noise.

`site_records` is what the protection gets of a site. With privacy per image or group, `answers` bounds a site's
spending, and `noisy_counts` makes the scores that may leave. `usable_images` leaves out what would make a task fail.
`weak_units` warns the owner of look-alikes. `look_alike_question` asks about these before a site starts, and
`group_table` fixes the answer.
"""

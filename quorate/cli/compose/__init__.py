"""What the services of the Compose files do, besides running `quorate`. `cli/_containers.py` has their commands.

`proposal` writes the experiment, `data_copy` keeps its images for it, `runs` submits it, and `delivery` copies results
to the host. `owner_folders` and `owners_file` turn a folder into one service per owner, which `sites` invites and
starts. `host_user` and `host_files` give commands the user and the files of the host. `site_pod` starts a site on
Kubernetes.
"""

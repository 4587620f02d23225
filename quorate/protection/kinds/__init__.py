"""The protections. Each file here has one or two subclasses of `Protection`, and needs no entry anywhere else.

plain            no protection
noise            each owner adds all the noise that hides a patient or an image
masks            the coordinator reads only sums of several owners
shared_noise     both, so that each owner needs only a part of the noise
noise_per_owner  noise that hides all images of an owner together, with or without masks

Each file begins with what leaves a site; `schemas/disclosure.py` lists every field. One thing holds for all kinds but
the two with noise for a patient or an image: a black-box model receives the images themselves, if both the experiment
and site.yaml name it.
"""

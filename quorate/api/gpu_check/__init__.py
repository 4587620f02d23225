"""`quorate check --gpu`: tries the work of a worker on this machine's GPU.

supervisor  starts the worker and ends it in time; it never touches the GPU
worker      the program that runs each trial on the GPU and on the CPU
trials      the work: encoding, and an update of each method
tuning      the kernels of attention and the supply of images for `lora`
"""

"""Accuracy on photographs with a published model, beside scikit-learn: `make bench-photos SETS=FOLDER`."""

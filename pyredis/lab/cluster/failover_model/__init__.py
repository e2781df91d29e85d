"""The rules by which the lab classifies the lost writes of a cluster: see ``model.py``."""

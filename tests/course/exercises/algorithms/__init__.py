"""Tests of the exercises on algorithms, with a model solution and wrong ones."""

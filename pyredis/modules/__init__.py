"""JSON, search, time series and the other types that Redis has as modules.

A *family* is one such type with its commands. Most servers use none of the families, and should not
spend time or memory on their code. Yet a family's values must expire, be evicted, saved and
replicated like all others. docs/modules.md shows how the families are used, and README.md lists
them, with the rules for writing one.

Invariants:

* A family is imported on first use. Until then, the server recognizes its commands and its values
  by the index in ``protocol/specs/families.py``.
* A family's commands are ordinary handlers, and its type is an ordinary ``DataType``. So the steps
  that docs/chapters/requests.md explains apply to them unchanged. Only search has no type of its
  own: it follows the changes of other keys.

Read ``family.py`` first, and then ``cms/``, a small family that has all the usual parts. The other
families can be read in any order, each from its own ``__init__.py``.
"""

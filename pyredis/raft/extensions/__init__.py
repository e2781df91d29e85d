"""What a real group needs beyond Figure 2. The rules know none of these modules.

Each works from outside: it reads the rules' state, and filters or adds messages. ``machine.py``
puts them together. "The dissertation" is Diego Ongaro, "Consensus: Bridging Theory and Practice",
2014.
"""

"""The code that tests and benchmarks with processes share: nodes, clusters, clients, peers and waits.

pytest finds this package through tests/pytest.ini, and the benchmarks through tests/bench/harness.py.
"""

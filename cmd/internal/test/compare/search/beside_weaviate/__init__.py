"""make bench-weaviate: the CPU time, memory and disk of snipdb and of Weaviate, for the same work."""

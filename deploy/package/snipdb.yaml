# Settings of this node. Each flag of `snipdb serve` is a key: man snipdb.
data-dir: /var/lib/snipdb

# To search by meaning, let the node run an embedding model, and perhaps a reranker. The next start
# downloads them from Hugging Face, 90 MB each. All nodes of a cluster need the same lines.
#
#model: sentence-transformers/all-MiniLM-L6-v2
#reranker: cross-encoder/ms-marco-MiniLM-L6-v2

# As it is, this node is a cluster of one that serves only this machine's root and group snipdb.
# For a cluster of three, set these on each machine before its first start, with its own
# node-id and addresses. The other lines are the same on all machines. Keep them for good:
# a node that has lost its disk finds the others by them.
#
#node-id: n1
#http-addr: 10.0.0.1:8001
#raft-addr: 10.0.0.1:7001
#certs-dir: /etc/snipdb/certs
#bootstrap-expect: 3
#join: [https://10.0.0.1:8001, https://10.0.0.2:8001, https://10.0.0.3:8001]

// Package backup keeps backups of the state, and an archive of the Raft log, in a bucket or folder
// outside of the data directory. Times in names are Unix seconds of the node's clock:
//
//	data/<SHA-256>-<time>               the files of all backups, with the start time of the backup that wrote each
//	backups/<cluster>/<id>              a Manifest for each backup
//	backups/<cluster>/<id>.pruned-<time> marks the backup as pruned
//	log/<cluster>/<first>-<last>-<ms>   a Segment of the log, with the time up to which it is complete
//	thinned/<cluster>/<index>           says that Prune has left gaps in the log up to this entry
//
// Each shard is backed up as if it were a cluster of its own. Its manifests name the other shards (see Shard).
// The shards are pruned together, so that each backup keeps a point in time to which all of them can be restored.
//
// Objects are never changed. RocksDB doesn't change its data files either, so a backup copies only
// what is new since the last one of the same node. The manifest is written last: what a killed
// backup leaves is not a backup, and the next one uses the files that it finished.
//
// # Bad connections
//
// All providers send their requests through a watchdog, which cancels requests that make no progress. The type retrying
// wraps a provider: it repeats failed operations, and resumes broken downloads. A folder uses neither, because a system
// call can't be interrupted: the options of the mount decide how long a network share may hang.
//
// # Without locks
//
// Any number of nodes may use a store at once, and buckets have no locks. What must never happen is
// that Prune deletes a file that a running backup is about to refer to. Four rules prevent it:
//
//  1. A backup takes at most 24 hours from its start to its manifest, or it fails (maxBackup).
//  2. It relies on an existing file only if, after its start, a backup that isn't pruned refers to
//     it, or the file is at most 24 hours old.
//  3. Prune first marks a backup, and deletes its manifest 25 hours later (maxBackup + maxSkew).
//  4. Prune deletes a file only if it is older than 49 hours (2 maxBackup + maxSkew), and no manifest
//     refers to it, marked or not.
//
// Say that a backup started at s and writes its manifest at w, after Prune has listed the manifests.
// Then that listing was less than 24 hours after s. If the backup relies on a file of another one,
// that one was marked after s, so its manifest was still there and Prune kept the file. If it relies
// on a young file or wrote it itself, the file was younger than 48 hours, and Prune kept it too. A
// name is never used again, so a deletion that comes late can't hit a new file. Clocks of nodes may
// differ by an hour.
package backup

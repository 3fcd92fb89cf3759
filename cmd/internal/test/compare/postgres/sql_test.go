package postgres

// This file has everything that decides how fast Postgres is. Each choice is meant to lower its CPU time, as an
// expert would, while commits stay as durable as snipdb's. The SQL spells out the constants dimension and limit.

var serverSettings = []string{
	"fsync=on",
	"synchronous_commit=on",

	// All data fits into memory, and no checkpoint interrupts a load.
	"shared_buffers=1GB",
	"work_mem=64MB",
	"maintenance_work_mem=1GB",
	"max_wal_size=8GB",
	"checkpoint_timeout=1h",
	"random_page_cost=1.1",

	// Statements are planned once. Compiling them and parallel workers would cost CPU time.
	"plan_cache_mode=force_generic_plan",
	"jit=off",
	"max_parallel_workers_per_gather=0",
	"max_parallel_maintenance_workers=0",

	// Plain index scans are the cheapest here. GIN still uses a bitmap, because it has no other way.
	"enable_seqscan=off",
	"enable_bitmapscan=off",

	// Autovacuum would come once a minute, at random moments. Each load of writes ends with a VACUUM instead.
	"autovacuum=off",
}

// With standbys, one of the two must have a commit on disk, like a majority in Raft.
const replicationSetting = "synchronous_standby_names=ANY 1 (*)"

// One table, with rows that are kept out of TOAST.
const createTable = `
	create extension btree_gin;
	create table snippets (
		owner     text not null,
		doc       text not null,
		n         int not null,
		content   text not null,
		metadata  jsonb not null,
		words     tsvector generated always as (to_tsvector('english', content)) stored,
		embedding vector(384) storage plain not null
	) with (toast_tuple_target = 8160)`

// A bulk load copies frozen rows, which need no VACUUM, and builds the indexes afterwards. Freezing requires that the
// same transaction has truncated the table.
//
// With the owner in the GIN index, a search by text reads only that owner's postings. The collation lets a statement
// choose between the two indexes on the owner.
const (
	beginBulkLoad = `begin; truncate snippets`
	copyRows      = `copy snippets (owner, doc, n, content, metadata, embedding) from stdin (format binary, freeze)`
	endBulkLoad   = `
		alter table snippets add primary key (owner, doc, n);
		create index by_words on snippets using gin (owner collate "C", words);
		commit;
		analyze snippets (owner, doc, n)`
)

// Only searches of all owners get an HNSW index. One owner's snippets are scanned faster without it.
const createHNSW = `create index by_vector on snippets using hnsw ((embedding::halfvec(384)) halfvec_ip_ops)`

const countRows = `select count(distinct (owner, doc)), count(words), count(embedding) from snippets`

// statement is prepared on each connection.
type statement struct {
	index string // the one that its plan must use
	sql   string
}

// The vectors have length 1, so the searches order by the inner product, which is cheaper than the cosine.
var statements = map[string]statement{
	"add": {sql: `
		insert into snippets (owner, doc, n, metadata, content, embedding) values ($1, $2, 0, $3, $4, $5)`},

	"delete": {index: "snippets_pkey", sql: `
		delete from snippets where owner = $1 and doc = $2`},

	"insert": {sql: `
		insert into snippets (owner, doc, n, metadata, content, embedding)
		select $1, $2, n - 1, $3, content, embedding
		from unnest($4::text[], $5::vector[]) with ordinality as given (content, embedding, n)`},

	// It sorts row addresses, and reads only the best rows in full.
	"vector": {index: "snippets_pkey", sql: `
		with best as (
			select ctid as place, embedding <#> $2 as score from snippets where owner = $1 order by score limit 10
		)
		select owner, doc, n, content, metadata, score
		from best join snippets on snippets.ctid = place
		order by score`},

	// The materialized query is parsed once, not for each row.
	"text": {index: "by_words", sql: `
		with q as materialized (select to_tsquery('english', $2) as q)
		select owner, doc, n, content, metadata, ts_rank(words, (select q from q)) as score
		from snippets
		where owner collate "C" = $1 and words @@ (select q from q)
		order by score desc limit 10`},

	// Reciprocal rank fusion. It uses no GIN index, but reads the owner's rows once for both rankings.
	"hybrid": {index: "snippets_pkey", sql: `
		with q as materialized (select to_tsquery('english', $2) as q),
		mine as materialized (
			select ctid as place, embedding <#> $3 as distance,
				case when words @@ (select q from q) then ts_rank(words, (select q from q)) end as rank
			from snippets where owner = $1
		),
		rankings as (
			(select place, row_number() over (order by distance) as r from mine order by distance limit 100)
			union all
			(select place, row_number() over (order by rank desc) from mine
				where rank is not null order by rank desc limit 100)
		),
		best as (
			select place, sum(1 / (60 + r)::float8) as score from rankings group by place order by score desc limit 10
		)
		select owner, doc, n, content, metadata, score
		from best join snippets on snippets.ctid = place
		order by score desc`},

	"whole": {index: "by_vector", sql: `
		select owner, doc, n, content, metadata, embedding::halfvec(384) <#> $1::vector::halfvec(384) as score
		from snippets
		order by score limit 10`},
}

-- The tables that the examples of MOVING.md export. Debian 12 has no pgvector; a text prints as its vectors do.
create domain vector as text;

create table documents (id int, content text, user_id text, metadata jsonb, embedding vector);
insert into documents values
    (1, 'Refunds take five days.', 'ana', '{"lang": "en"}', '[1,0,0]'),
    (2, 'Parcels arrive on Monday.', 'ben', '{"lang": "en"}', '[0,1,0]');

-- LangChain
create table langchain_pg_collection as select gen_random_uuid() as uuid, 'wiki' as name;
create table langchain_pg_embedding as
    select id::text, uuid as collection_id, embedding, content as document, metadata as cmetadata
    from documents, langchain_pg_collection;
create table articles as
    select gen_random_uuid() as langchain_id, content, embedding, metadata::json as langchain_metadata from documents;

-- LlamaIndex
create table data_chunks as
    select id, content as text, metadata::json as metadata_, gen_random_uuid()::text as node_id, embedding from documents;

-- mem0
create table mem0 as
    select gen_random_uuid() as id, embedding as vector,
        metadata || jsonb_build_object('data', content, 'user_id', user_id) as payload
    from documents;

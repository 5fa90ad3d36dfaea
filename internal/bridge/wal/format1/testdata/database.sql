-- pg_dump of a database whose bridge of commit 1e0e163 was killed. The stream refused the padded payloads as too large.
CREATE SCHEMA IF NOT EXISTS tidegate;
CREATE TABLE public.numbers (
    id bigint NOT NULL,
    seq bigint,
    aggregate_type text DEFAULT 'boat'::text,
    aggregate_id text,
    event_type text DEFAULT 'Moved'::text,
    payload text,
    created_at timestamp with time zone DEFAULT now()
);
CREATE TABLE public.texts (
    id text NOT NULL,
    seq bigint,
    aggregate_type text DEFAULT 'boat'::text,
    aggregate_id text,
    event_type text DEFAULT 'Moved'::text,
    payload text,
    created_at timestamp with time zone DEFAULT now()
);
CREATE TABLE public.uuids (
    id uuid NOT NULL,
    seq bigint,
    aggregate_type text DEFAULT 'boat'::text,
    aggregate_id text,
    event_type text DEFAULT 'Moved'::text,
    payload text,
    created_at timestamp with time zone DEFAULT now()
);
CREATE TABLE tidegate.parked (
    id bigint NOT NULL,
    source text NOT NULL,
    "position" text NOT NULL COLLATE pg_catalog."C",
    table_name text NOT NULL,
    row_id bytea,
    aggregate bytea DEFAULT '\x'::bytea NOT NULL,
    aggregate_type bytea,
    aggregate_id bytea,
    event_type bytea,
    columns text[],
    types bigint[],
    vals bytea[],
    bytes bigint DEFAULT 0 NOT NULL,
    committed_at timestamp with time zone,
    xid bigint DEFAULT 0 NOT NULL,
    state text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    last_error text DEFAULT ''::text NOT NULL,
    stream text,
    from_seq bigint,
    parked_at timestamp with time zone DEFAULT now() NOT NULL,
    changed_at timestamp with time zone DEFAULT now() NOT NULL,
    late text DEFAULT 'parked'::text NOT NULL,
    run text DEFAULT ''::text NOT NULL,
    CONSTRAINT parked_check CHECK ((((columns IS NULL) = (vals IS NULL)) AND ((columns IS NULL) = (types IS NULL)))),
    CONSTRAINT parked_late_check CHECK ((late = ANY (ARRAY['parked'::text, 'repair'::text, 'replay'::text]))),
    CONSTRAINT parked_state_check CHECK ((state = ANY (ARRAY['parked'::text, 'held'::text, 'retry'::text, 'releasing'::text, 'discard'::text, 'discarded'::text])))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0', autovacuum_vacuum_insert_threshold='10000', autovacuum_analyze_scale_factor='0', autovacuum_analyze_threshold='1000');
ALTER TABLE tidegate.parked ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME tidegate.parked_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.numbers VALUES (1, 1, 'boat', 'a', 'Moved', 'a1', '2026-12-25 04:05:39.747039+00');
INSERT INTO public.numbers VALUES (2, 2, 'boat', 'a', 'Moved', 'a2................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:39.792397+00');
INSERT INTO public.numbers VALUES (3, 3, 'boat', 'a', 'Moved', 'a3', '2026-12-25 04:05:39.82877+00');
INSERT INTO public.numbers VALUES (4, 4, 'boat', 'b', 'Moved', 'b4................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:39.87757+00');
INSERT INTO public.numbers VALUES (5, 5, 'boat', 'c', 'Moved', 'c5................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:39.903378+00');
INSERT INTO public.numbers VALUES (6, 6, 'boat', 'c', 'Moved', 'c6', '2026-12-25 04:05:39.943398+00');
INSERT INTO public.numbers VALUES (7, 7, 'boat', 'd', 'Moved', 'd7................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:39.991704+00');
INSERT INTO public.numbers VALUES (8, 8, 'boat', 'd', 'Moved', 'd8', '2026-12-25 04:05:40.024442+00');
INSERT INTO public.numbers VALUES (9, 9, 'boat', 'e', 'Moved', 'e9................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:40.10439+00');
INSERT INTO public.numbers VALUES (10, 10, 'boat', 'e', 'Moved', 'e10', '2026-12-25 04:05:40.139109+00');
INSERT INTO public.texts VALUES ('x@1;left', 1, 'boat', 't', 'Moved', 't1', '2026-12-25 04:05:40.068776+00');
INSERT INTO public.texts VALUES ('y', 2, 'boat', 't', 'Moved', 't2', '2026-12-25 04:05:50.016409+00');
INSERT INTO public.uuids VALUES ('00000000-0000-4000-8000-000000000001', 1, 'boat', 'u', 'Moved', 'u1', '2026-12-25 04:05:39.627592+00');
INSERT INTO public.uuids VALUES ('00000000-0000-4000-8000-000000000002', 2, 'boat', 'u', 'Moved', 'u2................................................................................................................................................................................................................................................................................................................................................................................................................', '2026-12-25 04:05:39.668529+00');
INSERT INTO public.uuids VALUES ('00000000-0000-4000-8000-000000000003', 3, 'boat', 'u', 'Moved', 'u3', '2026-12-25 04:05:39.716099+00');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (1, 'app', '00000001-000000000194F428-00000000', 'public.uuids', '\x30303030303030302d303030302d343030302d383030302d303030303030303030303032', '\x0c7075626c69632e757569647304626f617475', '\x626f6174', '\x75', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x30303030303030302d303030302d343030302d383030302d303030303030303030303032","\\x626f6174","\\x75","\\x4d6f766564","\\x75322e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a33392e3636383532392b3030"}', 477, '2026-12-25 04:05:39.66963+00', 735, 'parked', 0, 'check message: headers and body has 770 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', NULL, '2026-12-25 04:05:39.671087+00', '2026-12-25 04:05:39.671087+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (2, 'app', '00000001-000000000194FC18-00000000', 'public.uuids', '\x30303030303030302d303030302d343030302d383030302d303030303030303030303033', '\x0c7075626c69632e757569647304626f617475', '\x626f6174', '\x75', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x30303030303030302d303030302d343030302d383030302d303030303030303030303033","\\x626f6174","\\x75","\\x4d6f766564","\\x7533","\\x323032362d31322d32352030343a30353a33392e3731363039392b3030"}', 77, '2026-12-25 04:05:39.717098+00', 737, 'held', 0, '', 'OUTBOX', NULL, '2026-12-25 04:05:39.724484+00', '2026-12-25 04:05:39.724484+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (3, 'app', '00000001-0000000001950360-00000000', 'public.numbers', '\x32', '\x0e7075626c69632e6e756d6265727304626f617461', '\x626f6174', '\x61', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x32","\\x626f6174","\\x61","\\x4d6f766564","\\x61322e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a33392e3739323339372b3030"}', 442, '2026-12-25 04:05:39.7933+00', 740, 'parked', 0, 'check message: headers and body has 702 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', NULL, '2026-12-25 04:05:39.794807+00', '2026-12-25 04:05:39.794807+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (4, 'app', '00000001-0000000001950978-00000000', 'public.numbers', '\x33', '\x0e7075626c69632e6e756d6265727304626f617461', '\x626f6174', '\x61', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x33","\\x626f6174","\\x61","\\x4d6f766564","\\x6133","\\x323032362d31322d32352030343a30353a33392e38323837372b3030"}', 41, '2026-12-25 04:05:39.832977+00', 742, 'held', 0, '', 'OUTBOX', NULL, '2026-12-25 04:05:39.838995+00', '2026-12-25 04:05:39.838995+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (7, 'app', '00000001-0000000001951CF8-00000000', 'public.numbers', '\x36', '\x0e7075626c69632e6e756d6265727304626f617463', '\x626f6174', '\x63', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x36","\\x626f6174","\\x63","\\x4d6f766564","\\x6336","\\x323032362d31322d32352030343a30353a33392e3934333339382b3030"}', 42, '2026-12-25 04:05:39.944402+00', 748, 'held', 0, '', 'OUTBOX', NULL, '2026-12-25 04:05:39.94887+00', '2026-12-25 04:05:39.94887+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (9, 'app', '00000001-00000000019528E8-00000000', 'public.numbers', '\x38', '\x0e7075626c69632e6e756d6265727304626f617464', '\x626f6174', '\x64', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x38","\\x626f6174","\\x64","\\x4d6f766564","\\x6438","\\x323032362d31322d32352030343a30353a34302e3032343434322b3030"}', 42, '2026-12-25 04:05:40.025778+00', 752, 'held', 0, '', 'OUTBOX', NULL, '2026-12-25 04:05:40.027589+00', '2026-12-25 04:05:40.027589+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (10, 'app', '00000001-0000000001952FE8-00000000', 'public.numbers', '\x39', '\x0e7075626c69632e6e756d6265727304626f617465', '\x626f6174', '\x65', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x39","\\x626f6174","\\x65","\\x4d6f766564","\\x65392e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a34302e31303433392b3030"}', 441, '2026-12-25 04:05:40.105336+00', 755, 'releasing', 0, 'check message: headers and body has 702 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', 3, '2026-12-25 04:05:40.10797+00', '2026-12-25 04:05:47.603412+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (6, 'app', '00000001-00000000019516E0-00000000', 'public.numbers', '\x35', '\x0e7075626c69632e6e756d6265727304626f617463', '\x626f6174', '\x63', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x35","\\x626f6174","\\x63","\\x4d6f766564","\\x63352e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a33392e3930333337382b3030"}', 442, '2026-12-25 04:05:39.905094+00', 746, 'discard', 0, 'check message: headers and body has 702 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', NULL, '2026-12-25 04:05:39.908738+00', '2026-12-25 04:05:55.747245+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (8, 'app', '00000001-00000000019522D0-00000000', 'public.numbers', '\x37', '\x0e7075626c69632e6e756d6265727304626f617464', '\x626f6174', '\x64', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x37","\\x626f6174","\\x64","\\x4d6f766564","\\x64372e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a33392e3939313730342b3030"}', 442, '2026-12-25 04:05:39.992845+00', 750, 'retry', 0, 'check message: headers and body has 702 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', NULL, '2026-12-25 04:05:39.999958+00', '2026-12-25 04:05:55.801308+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (5, 'app', '00000001-0000000001950F30-00000000', 'public.numbers', '\x34', '\x0e7075626c69632e6e756d6265727304626f617462', '\x626f6174', '\x62', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x34","\\x626f6174","\\x62","\\x4d6f766564","\\x62342e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e2e","\\x323032362d31322d32352030343a30353a33392e38373735372b3030"}', 441, '2026-12-25 04:05:39.878475+00', 744, 'discarded', 0, 'check message: headers and body has 702 bytes, the limit is 600 (max_msg_size of stream OUTBOX)', 'OUTBOX', NULL, '2026-12-25 04:05:39.880759+00', '2026-12-25 04:05:43.409582+00', 'parked', '');
INSERT INTO tidegate.parked OVERRIDING SYSTEM VALUE VALUES (11, 'app', '00000001-0000000001953608-00000000', 'public.numbers', '\x3130', '\x0e7075626c69632e6e756d6265727304626f617465', '\x626f6174', '\x65', '\x4d6f766564', '{id,aggregate_type,aggregate_id,event_type,payload,created_at}', '{25,25,25,25,25,1184}', '{"\\x3130","\\x626f6174","\\x65","\\x4d6f766564","\\x653130","\\x323032362d31322d32352030343a30353a34302e3133393130392b3030"}', 44, '2026-12-25 04:05:40.140117+00', 757, 'releasing', 0, '', 'OUTBOX', 3, '2026-12-25 04:05:40.146765+00', '2026-12-25 04:05:47.603412+00', 'parked', '');
SELECT pg_catalog.setval('tidegate.parked_id_seq', 11, true);
ALTER TABLE ONLY public.numbers
    ADD CONSTRAINT numbers_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.texts
    ADD CONSTRAINT texts_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.uuids
    ADD CONSTRAINT uuids_pkey PRIMARY KEY (id);
ALTER TABLE ONLY tidegate.parked
    ADD CONSTRAINT parked_pkey PRIMARY KEY (id);
ALTER TABLE ONLY tidegate.parked
    ADD CONSTRAINT parked_source_position_key UNIQUE (source, "position");
CREATE INDEX parked_unresolved_idx ON tidegate.parked USING btree (source, state, id) WHERE (state <> 'discarded'::text);

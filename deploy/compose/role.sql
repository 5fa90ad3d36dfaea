-- Creates the bridge's role. Safe to run again. It needs psql, which takes the password from the environment.
\getenv password BRIDGE_PASSWORD

SELECT 'CREATE ROLE tidegate' WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'tidegate') \gexec
ALTER ROLE tidegate LOGIN REPLICATION PASSWORD :'password';

GRANT CONNECT ON DATABASE app TO tidegate;
GRANT USAGE ON SCHEMA public TO tidegate;
GRANT SELECT ON public.outbox, public.feature_outbox, public.features TO tidegate;

-- The bridge and the console read the state of consumers. The service deliver creates its tables later.
CREATE SCHEMA IF NOT EXISTS tidegate_inbox;
GRANT USAGE ON SCHEMA tidegate_inbox TO tidegate;
GRANT SELECT ON ALL TABLES IN SCHEMA tidegate_inbox TO tidegate;
ALTER DEFAULT PRIVILEGES IN SCHEMA tidegate_inbox GRANT SELECT ON TABLES TO tidegate;

SELECT $$CREATE PUBLICATION tidegate FOR TABLE public.outbox, public.feature_outbox
  WITH (publish = 'insert, update', publish_via_partition_root = true)$$
 WHERE NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'tidegate') \gexec

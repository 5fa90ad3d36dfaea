DO $$
BEGIN
    IF {outdated} THEN
        -- This lock does not block the application. Waiting for it makes autovacuum give way.
        SET LOCAL lock_timeout = '10s';
        LOCK TABLE {table} IN SHARE UPDATE EXCLUSIVE MODE;
        -- The application queues behind the next lock, so each attempt is short. No row is rewritten.
        SET LOCAL lock_timeout = '500ms';
        FOR attempts_left IN REVERSE 3..0 LOOP
            BEGIN
                ALTER TABLE {table} ADD COLUMN IF NOT EXISTS {column};
                EXIT;
            EXCEPTION WHEN lock_not_available THEN
                IF attempts_left = 0 THEN
                    RAISE;
                END IF;
                PERFORM pg_sleep(0.5);
            END;
        END LOOP;
    END IF;
END $$;

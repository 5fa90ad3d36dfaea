package main

import "fmt"

const nameOneTenant = "one tenant"

// tenantColumns gives the outbox two columns, so that one backlog serves a bridge with many tenants and a bridge with one. Each aggregate
// belongs to one tenant, so both have the same number of aggregates and subjects.
const tenantColumns = `
ALTER TABLE outbox ADD tenant text, ADD one_tenant text DEFAULT 'tenant-1000';
CREATE FUNCTION choose_tenant() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	NEW.tenant := 'tenant-' || split_part(NEW.aggregate_id, '-', 2)::int %% %d;
	RETURN NEW;
END $$;
CREATE TRIGGER choose_tenant BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION choose_tenant()`

func (r rival) tenantColumn() string {
	if r.oneTenant {
		return "one_tenant"
	}
	return "tenant"
}

// sharedOutbox returns the keys that tidegate init writes for an outbox that tenants share.
func (r rival) sharedOutbox() string {
	const keys = `subject: "outbox.{column:%[1]s}.{aggregate_type}.{column:aggregate_id}", columns: {aggregate_id: {columns: [%[1]s, aggregate_id]}}`
	return fmt.Sprintf(keys, r.tenantColumn())
}

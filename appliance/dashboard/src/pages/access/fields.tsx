import type { Rule, User } from "../../api/documents";
import { Select, type Choices } from "../../components/form";
import type { Column } from "../../components/table";
import { ROLE_TITLES, type Role } from "../../state/session";
import { t } from "../../texts";

/** The API can change only the users and rules that it has added. */

const ORIGINS = { api: t.originApi, config: t.configuration, default: t.default };

export const ORIGIN_COLUMN: Column<User | Rule> = { title: t.origin, cell: (row) => row.origin && ORIGINS[row.origin] };
export const ROLE_COLUMN: Column<{ role: Role | "consumer" }> = {
  title: t.role,
  cell: ({ role }) => (role === "consumer" ? t.consumer : ROLE_TITLES[role]),
};

export const RoleField = ({ more = [], present }: { more?: Choices; present?: Role }) => (
  <Select label={t.role} name="role" choices={[...Object.entries(ROLE_TITLES), ...more]} present={present} />
);

import type { Schema, Setting } from "../../api/documents";
import { useResource } from "../../api/resource";
import { Search } from "../../components/filters";
import { Card, Empty, Loaded } from "../../components/layout";
import { Prose } from "../../components/prose";
import { Badge } from "../../components/values";
import { useAddress } from "../../state/address";
import { t } from "../../texts";

/** Returns the table that the caret is in, and the beginning of a key in its line. */
function placeOf(text: string, caret: number): { table: string; key: string } {
  if (caret === 0) return { table: "broker", key: "" }; // The text begins with [node], which the page cannot change.
  const lineEnd = text.indexOf("\n", caret);
  const above = lineEnd < 0 ? text : text.slice(0, lineEnd);
  const table = [...above.matchAll(/^\s*\[+([\w.]+)/gm)].at(-1)?.[1] ?? "";
  return { table, key: above.slice(above.lastIndexOf("\n") + 1).match(/^\s*(\w+)/)?.[1] ?? "" };
}

/** Explains the settings that match the search, or else those of the caret's table, with the caret's key first. */
export function SchemaHelp({ text, caret }: { text: string; caret: number }) {
  const search = useAddress().query.setting?.toLowerCase();
  const place = placeOf(text, caret);

  function select({ tables }: Schema) {
    const all = tables.flatMap(({ path, keys }) => keys.map((key) => ({ ...key, table: path })));
    if (search) return all.filter(({ table, name, help }) => `${table}.${name} ${help}`.toLowerCase().includes(search));
    const rank = ({ name }: Setting) => (name.startsWith(place.key) ? 0 : 1);
    return all.filter(({ table }) => table === place.table).sort((one, other) => rank(one) - rank(other));
  }

  return (
    <Card title={t.reference} actions={<Search name="setting" label={t.searchSettings} />}>
      <Loaded from={useResource<Schema>("/configs/schema", Infinity)}>
        {(schema) => {
          const found = select(schema);
          return found.length === 0 ? (
            <Empty text={t.noMatch} />
          ) : (
            <ul key={search ?? `${place.table}.${place.key}`} class="reference" tabIndex={0}>
              {found.map((setting) => (
                <Entry {...setting} />
              ))}
            </ul>
          );
        }}
      </Loaded>
    </Card>
  );
}

function Entry(setting: Setting & { table: string }) {
  const details = [setting.type, setting.range, setting.default && `${t.default} ${setting.default}`];
  return (
    <li>
      <div class="heading">
        <code>
          {setting.table}.<strong>{setting.name}</strong>
        </code>
        {setting.scope === "node" && <Badge tone="neutral">{t.onMachine}</Badge>}
      </div>
      <p lang="en">
        <Prose text={setting.help} />
      </p>
      <small>{details.filter(Boolean).join(" · ")}</small>
    </li>
  );
}

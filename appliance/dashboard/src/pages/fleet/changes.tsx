// The changes of a rollout against the last good plans, and the way back to these.
import type { Diff, Rollout } from "../../api/documents";
import { escaped } from "../../api/request";
import { useResource } from "../../api/resource";
import { Copyable } from "../../components/copyable";
import { Card, Empty, Loaded } from "../../components/layout";
import { formatDate, formatNumber, printable } from "../../format";
import { t } from "../../texts";
import { MarkedLines } from "../configuration/difference";

const PARTS: Record<string, string> = {
  template: t.configuration,
  values: t.planValues,
  version: t.version,
  keys: t.planKeys,
  issuers: t.planIssuers,
  authorities: t.planAuthorities,
};

function Parts({ changes }: Diff) {
  if (changes.length === 0) return <Empty text={t.noPlanChanges} />;
  return (
    <div class="stack padded">
      {changes.map(({ part, gateways, lines }) => (
        <div class="field">
          <small>{t.partFor(PARTS[part] ?? printable(part), formatNumber(gateways))}</small>
          <MarkedLines lines={lines} />
        </div>
      ))}
    </div>
  );
}

/** Has no button: a manager that could return gateways without the operator's key could also take a mask away. */
function WayBack({ way_back: way }: Diff) {
  if (!way) return <p class="padded">{t.noWayBack}</p>;
  return (
    <div class="stack padded">
      <p>{t.wayBackTo(formatDate(way.signed_at))}</p>
      <Copyable label={t.keyOnManager} text={way.command} />
      <Copyable label={t.keyElsewhere} text={way.remote_command} />
    </div>
  );
}

/** The manager reads all plans of the group for this, so there is no periodic refresh. */
export function Changes({ rollout }: { rollout: Rollout }) {
  const diff = useResource<Diff>(escaped`/fleet/rollouts/${rollout.group}/diff`, Infinity);
  return (
    <Loaded from={diff}>
      {(data) => (
        <div class="split even">
          <Card title={t.planChanges} hint={t.planChangesHint}>
            <Parts {...data} />
          </Card>
          <Card title={t.wayBack}>
            <WayBack {...data} />
          </Card>
        </div>
      )}
    </Loaded>
  );
}

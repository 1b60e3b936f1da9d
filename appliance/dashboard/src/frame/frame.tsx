import { useErrorBoundary, useLayoutEffect } from "preact/hooks";
import { messageOf } from "../api/request";
import { followStream, useLive } from "../api/stream";
import { Overlays } from "../components/dialog";
import { Notice, Page } from "../components/layout";
import { formatClock } from "../format";
import { linkTo, useAddress } from "../state/address";
import type { Session } from "../state/session";
import { t } from "../texts";
import { viewOf } from "./navigation";
import { Sidebar } from "./sidebar";

/** Everything that a user with a session sees: the sidebar, and the page of the address. */
export function Frame({ session }: { session: Session }) {
  const { page } = useAddress();
  useLayoutEffect(followStream, []);
  return (
    <div class="frame">
      <Sidebar session={session} />
      <main class="stack">
        <Disturbances />
        <Content key={page} page={page} />
      </main>
      <Overlays />
    </div>
  );
}

function Content({ page }: { page: string }) {
  const [failure] = useErrorBoundary((error) => reportError(error));
  const View = viewOf(page);
  if (failure)
    return (
      <Page title={t.pageFailed}>
        <Notice tone="bad">{messageOf(failure)}</Notice>
      </Page>
    );
  return View ? (
    <View />
  ) : (
    <Page title={t.pageNotFound}>
      <a href={linkTo("overview")}>{t.overview}</a>
    </Page>
  );
}

/** States on each page why its data may be old or incomplete. */
function Disturbances() {
  const { overview, lost } = useLive();
  if (lost) {
    return (
      <Notice tone="bad">
        <strong>{t.connectionLost}</strong> {overview && t.dataFrom(formatClock(overview.at))}
      </Notice>
    );
  }
  if (!overview?.cluster) return null;
  const away = overview.nodes.filter(({ state }) => state === "away").map(({ node }) => node);
  return (
    <>
      {!overview.quorum && <Notice tone="bad">{t.noQuorum}</Notice>}
      {away.length > 0 && <Notice tone="warn">{t.nodesAway(away.join(", "))}</Notice>}
    </>
  );
}

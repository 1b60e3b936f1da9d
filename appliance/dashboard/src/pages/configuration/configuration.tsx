import type { ConfigNodes, Configuration, Pending } from "../../api/documents";
import { change, request } from "../../api/request";
import { useResource } from "../../api/resource";
import { useLive } from "../../api/stream";
import { confirmAction } from "../../components/dialog";
import { Form } from "../../components/form";
import { Card, Loaded, Notice, Page, Tabs } from "../../components/layout";
import { formatDuration } from "../../format";
import { isAdministrator } from "../../state/session";
import { t } from "../../texts";
import { Editor } from "./editor";
import { reportOutcome, strandedTexts, Warnings } from "./outcome";
import { Revisions, Rollout } from "./revisions";

export function ConfigurationPage() {
  return (
    <Page title={t.configuration} hint={t.configurationHint}>
      {isAdministrator() ? <Editable /> : <ReadOnly />}
    </Page>
  );
}

function ReadOnly() {
  return (
    <Card title={t.settingsInUse}>
      <Loaded from={useResource<string>("/configs")}>{(text) => <pre class="padded">{text}</pre>}</Loaded>
    </Card>
  );
}

function Editable() {
  return (
    <Loaded from={useResource<Configuration>("/configs/document")}>
      {(current) => (
        <>
          {current.pending && <Countdown {...current.pending} />}
          {!!current.replaced && <Notice tone="warn">{t.fileReplaced(`${current.replaced}`)}</Notice>}
          <Tabs
            tabs={[
              { id: "edit", title: t.edit, view: <Editor current={current} /> },
              { id: "history", title: t.history, view: <Revisions current={current} /> },
              { id: "nodes", title: t.nodes, view: <Rollout /> },
            ]}
          />
        </>
      )}
    </Loaded>
  );
}

function Countdown({ revision, confirm_until }: Pending) {
  const left = (Date.parse(confirm_until) - Date.parse(useLive().overview?.at ?? confirm_until)) / 1000;
  const nodes = useResource<ConfigNodes>("/configs/nodes").data?.nodes ?? [];
  const decide = (verb: string) => change<ConfigNodes>("POST", `/configs/${verb}`, { revision });
  const keep = async () => reportOutcome(await decide("confirm"), t.saved);

  async function revert() {
    const present = await request<ConfigNodes>("GET", "/configs/nodes");
    const texts = strandedTexts(present.nodes, "stranded_by_revert");
    const done = (outcome: ConfigNodes) => reportOutcome(outcome, t.reverted);
    if (texts.length === 0) return done(await decide("revert"));
    confirmAction({
      label: t.revertNow,
      kind: "danger",
      children: <Warnings texts={texts} />,
      run: () => decide("revert"),
      done,
    });
  }

  return (
    <Notice tone="warn">
      <div class="heading">
        <p>
          <strong>{t.onTrial(`${revision}`)}</strong>{" "}
          <span role="timer" aria-live="off">
            {t.revertsIn(formatDuration(left))}
          </span>
        </p>
        <div class="controls">
          <Form label={t.revertNow} kind="plain" submit={revert} />
          <Form label={t.keep} submit={keep} />
        </div>
      </div>
      {strandedTexts(nodes, "stranded_by_revert").map((text) => (
        <p>{text}</p>
      ))}
    </Notice>
  );
}

import type { ConfigNodes, Review } from "../../api/documents";
import { change, request } from "../../api/request";
import { confirmAction, showDialog } from "../../components/dialog";
import { durationChoices, Select, type FormValues } from "../../components/form";
import { Notice } from "../../components/layout";
import { Prose } from "../../components/prose";
import { t } from "../../texts";
import { ChangePreview, reportOutcome } from "./outcome";
import type { Draft, Findings } from "./types";

export function Diagnostics({ diagnostics }: Findings) {
  return (
    <>
      {diagnostics.map(({ severity, line, message, hint }) => (
        <Notice tone={severity === "error" ? "bad" : "warn"}>
          {line > 0 && <strong>{t.lineNumber(`${line}`)} </strong>}
          <Prose text={message} />
          {hint && (
            <p>
              <Prose text={hint} />
            </p>
          )}
        </Notice>
      ))}
    </>
  );
}

export function TrialField() {
  return <Select label={t.trial} name="trial" choices={[...durationChoices(300, 60, 1800), ["", t.noTrial]]} />;
}

export const trialOf = (value: FormValues) => ({ confirm_seconds: Number(value("trial")) || undefined });

/** Lets all nodes check the draft. Shows their objections, or the difference with a button to apply it. */
export async function reviewDraft({ text, base }: Draft, applied: () => void) {
  const review = await request<Review>("POST", "/configs/diff", { body: { text } });
  const objections = (
    <>
      <Diagnostics {...review} />
      {review.nodes
        ?.filter(({ state }) => state !== "accepted")
        .map(({ node, state, error }) => (
          <Notice tone={state === "refused" ? "bad" : "warn"}>
            <Prose text={`${node}: ${error || t.unreachable}`} />
          </Notice>
        ))}
    </>
  );
  if (!review.valid) return showDialog(t.cannotApply, objections);
  confirmAction({
    label: t.apply,
    children: (
      <>
        <ChangePreview before={base.text} after={review.text} changed={review.changed} />
        {objections}
        <TrialField />
      </>
    ),
    run: (value) => change<ConfigNodes>("POST", "/configs/apply", { text, base: base.revision, ...trialOf(value) }),
    done(outcome) {
      applied();
      reportOutcome(outcome, t.applied);
    },
  });
}

import { change } from "../api/request";
import { t } from "../texts";
import { Action } from "./dialog";

export function Remove({ subject, effect, path }: { subject: string; effect: string; path: string }) {
  return (
    <Action
      label={t.remove}
      subject={subject}
      effect={effect}
      kind="danger"
      run={() => change("DELETE", path)}
      done={t.removed}
    />
  );
}

import { render } from "preact";
import { useEffect } from "preact/hooks";
import { readSession } from "./api/request";
import { Loading } from "./components/layout";
import { Entrance } from "./frame/entrance";
import { Frame } from "./frame/frame";
import { applyPreferences } from "./state/preferences";
import { sessionStore } from "./state/session";
import { useStore } from "./state/store";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/frame.css";
import "./styles/overview.css";
import "./styles/configuration.css";

const SESSION_RETRY_MS = 5000;

function Dashboard() {
  const session = useStore(sessionStore);
  useEffect(() => {
    if (session) return;
    const timer = setInterval(readSession, SESSION_RETRY_MS);
    return () => clearInterval(timer);
  }, [session]);
  if (!session) return <Loading />;
  return session.state === "active" ? <Frame session={session} /> : <Entrance session={session} />;
}

applyPreferences();
void readSession();
render(<Dashboard />, document.body);

import { createContext, type ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Resource } from "../api/resource";
import { linkTo, listAddress, returnToList, useAddress } from "../state/address";
import { t } from "../texts";
import { Icon } from "./icon";
import { Prose } from "./prose";
import type { Tone } from "./values";

interface SectionProps {
  title: string;
  hint?: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

/** The content of one address. Its heading takes the focus, so that a screen reader announces the change. */
export function Page({ title, hint, actions, children }: SectionProps) {
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => {
    document.title = `${title} · posthouse`;
    heading.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);
  return (
    <>
      <header class="heading">
        <div>
          <h1 ref={heading} tabIndex={-1}>
            {title}
          </h1>
          {hint && <p class="hint">{hint}</p>}
        </div>
        {actions && <div class="controls">{actions}</div>}
      </header>
      {children}
    </>
  );
}

/** Leads from the view of one row, which the parameter `detail` selects, back to its list. */
export function BackLink({ detail, title }: { detail: string; title: string }) {
  function onClick(event: MouseEvent) {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    returnToList(detail);
  }
  return (
    <a href={listAddress(detail)} onClick={onClick}>
      ← {title}
    </a>
  );
}

/** Tells the lists of a view apart. */
export const CardTitle = createContext("");

export function Card({ title, hint, actions, children }: SectionProps) {
  return (
    <section class="card" aria-label={title}>
      <header class="heading">
        <div>
          <h2>{title}</h2>
          {hint && <p class="hint">{hint}</p>}
        </div>
        {actions && <div class="controls">{actions}</div>}
      </header>
      <CardTitle.Provider value={title}>{children}</CardTitle.Provider>
    </section>
  );
}

/** Shows the view that the parameter "tab" of the address selects, or else the first one. */
export function Tabs({ tabs }: { tabs: { id: string; title: string; view: ComponentChildren }[] }) {
  const { page, query } = useAddress();
  const current = tabs.find(({ id }) => id === query.tab) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label={t.sections}>
        {tabs.map((tab) => (
          <a key={tab.id} href={linkTo(page, { tab: tab.id })} aria-current={tab === current}>
            {tab.title}
          </a>
        ))}
      </nav>
      {current?.view}
    </>
  );
}

export const Empty = ({ text }: { text: string }) => <p class="empty">{text}</p>;

/** `lasting`: the notice shows a state, and no failure of the page, so it does not interrupt a screen reader. */
export function Notice({ tone, lasting, children }: { tone: Tone; lasting?: boolean; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" && !lasting ? "alert" : "status"}>
      <Icon name={tone === "good" ? "check" : "warning"} />
      <div>{children}</div>
    </div>
  );
}

/** Shows the data of a resource. After a failed refresh, the error appears above the last data. */
export function Loaded<T>({ from, children }: { from: Resource<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      {from.error && (
        <Notice tone="bad">
          <Prose text={from.error} />
        </Notice>
      )}
      {from.data !== undefined ? children(from.data) : !from.error && <Loading />}
    </>
  );
}

export const Loading = () => (
  <p class="empty" aria-busy="true">
    {t.loading}
  </p>
);

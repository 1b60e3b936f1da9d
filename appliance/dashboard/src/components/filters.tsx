// Controls that keep their value in a parameter of the address.
import { useEffect, useState } from "preact/hooks";
import { changeQuery, useAddress } from "../state/address";
import { optionsOf, type Choices } from "./form";

const TYPING_PAUSE_MS = 150;

export function Search({ name, label }: { name: string; label: string }) {
  const applied = useAddress().query[name] ?? "";
  const [typed, setTyped] = useState<string>();
  useEffect(() => {
    if (typed === undefined) return;
    const timer = setTimeout(() => {
      changeQuery({ [name]: typed });
      setTyped((newest) => (newest === typed ? undefined : newest));
    }, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [name, typed]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={typed ?? applied}
      onInput={(event) => setTyped(event.currentTarget.value)}
    />
  );
}

export function Filter({ name, label, choices }: { name: string; label: string; choices: Choices }) {
  const value = useAddress().query[name] ?? "";
  return (
    <select aria-label={label} value={value} onChange={(event) => changeQuery({ [name]: event.currentTarget.value })}>
      {optionsOf(choices)}
    </select>
  );
}

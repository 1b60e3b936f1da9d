// Outlines on a grid of 20 by 20.

const OUTLINES = {
  overview: "M3 3h5.5v8H3zM11.5 3H17v4h-5.5zM3 14h5.5v3H3zM11.5 10H17v7h-5.5z",
  clients: "M5 5h10v10H5zM8 2v3M12 2v3M8 15v3M12 15v3M2 8h3M2 12h3M15 8h3M15 12h3",
  subscriptions: "M8 3 6 17M14 3l-2 14M3.5 7.5H17M3 12.5h13.5",
  retained: "M5 3h10v14l-5-3.5L5 17z",
  mqtt: "M17 3 3 8.5l6 2.5 2.5 6zM9 11l8-8",
  routes: "M2.5 10H7l4-5h6M7 10l4 5h6M14.5 2.5 17 5l-2.5 2.5M14.5 12.5 17 15l-2.5 2.5",
  receiver: "M3 12v5h14v-5M10 3v9M6.5 9l3.5 3.5L13.5 9",
  search: "M14 8.5a5.5 5.5 0 1 1-11 0 5.5 5.5 0 0 1 11 0zM12.5 12.5 17 17",
  cluster: "M7.5 2.5h5v5h-5zM2.5 12.5h5v5h-5zM12.5 12.5h5v5h-5zM10 7.5V10M5 12.5V10h10v2.5",
  fleet: "M2.5 3.5h4v4h-4zM8 3.5h4v4H8zM13.5 3.5h4v4h-4zM7 13h6v4H7zM4.5 7.5 8.5 13M10 7.5V13M15.5 7.5l-4 5.5",
  alarms: "M3.5 14.5h13L15 12V8A5 5 0 0 0 5 8v4zM8.5 17.5h3",
  configuration: "M3 5h14M3 10h14M3 15h14M7 3v4M13 8v4M9 13v4",
  access: "M4 9h12v8H4zM6.5 9V6.5a3.5 3.5 0 0 1 7 0V9M10 12v2",
  logs: "M4 2.5h12v15H4zM7 6.5h6M7 10h6M7 13.5h3",
  system: "M3 3.5h14V9H3zM3 11h14v5.5H3zM6 6.25h.5M6 13.75h.5",
  theme: "M17 11.5A7.2 7.2 0 1 1 8.5 3a6 6 0 0 0 8.5 8.5z",
  menu: "M3 5h14M3 10h14M3 15h14",
  signOut: "M8 3H3.5v14H8M8 10h9M14 6.5l3.5 3.5-3.5 3.5",
  warning: "M10 3l8 14H2zM10 8.5V12M10 14.5v.1",
  check: "M4 10.5l4 4 8-9",
};

export type IconName = keyof typeof OUTLINES;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={OUTLINES[name]} />
    </svg>
  );
}

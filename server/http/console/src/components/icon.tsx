// Line icons on a grid of 16 by 16.

const PATHS = {
  overview: "M1.5 8h3l2-5 3 10 2-5h3",
  topology: "M6 1.5h4v4H6zM1.5 10.5h4v4h-4zM10.5 10.5h4v4h-4zM8 5.5V8M3.5 10.5V8h9v2.5",
  sessions:
    "M6 7.5a2.5 2.5 0 100-5 2.5 2.5 0 000 5zM1.5 13.5c0-5 9-5 9 0" +
    "M10.5 2.7a2.5 2.5 0 010 4.6M12.3 10c1.4.6 2.2 1.8 2.2 3.5",
  statements: "M2 3.5h12M2 8h8M2 12.5h4.5",
  tables: "M2 2.5h12v11H2zM2 6.2h12M2 9.8h12M6.2 6.2v7.3",
  replication: "M2 5h11.5M11 2.5L13.5 5 11 7.5M14 11H2.5M5 8.5L2.5 11 5 13.5",
  plugins: "M5.5 1.5V5M10.5 1.5V5M3.5 5h9v2.5a4.5 4 0 01-9 0zM8 11.5v3",
  editor: "M5 4.5L1.5 8 5 11.5M11 4.5L14.5 8 11 11.5M9 2.5l-2 11",
  load: "M3 13.5v-5M8 13.5v-11M13 13.5v-8",
  events: "M8 14A6 6 0 108 2a6 6 0 000 12zM8 4.8V8l2.2 1.5",
  roles: "M8 1.5l5.5 2v4c0 3.5-2.5 6-5.5 7-3-1-5.5-3.5-5.5-7v-4z",
  settings: "M2 4.5h12M2 11.5h12M5.5 2.5v4M10.5 9.5v4",
  backups: "M2 2.5h12v3H2zM3 5.5v8h10v-8M6.5 8.5h3",
  check: "M3 8.5l3.2 3.2L13 4.5",
  alert: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  sun:
    "M8 10.7a2.7 2.7 0 100-5.4 2.7 2.7 0 000 5.4zM8 1v1.5M8 13.5V15M1 8h1.5M13.5 8H15" +
    "M3 3l1 1M12 12l1 1M3 13l1-1M12 4l1-1",
  moon: "M13.5 9.7A6 6 0 016.3 2.5a6 6 0 107.2 7.2z",
  exit: "M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3",
  run: "M4.5 2.8v10.4L13 8z",
  stop: "M4 4h8v8H4z",
  download: "M8 2v8M5 7l3 3 3-3M2.5 11v2.5h11V11",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 015 0v2",
  search: "M7 11.5a4.5 4.5 0 100-9 4.5 4.5 0 000 9zM10.3 10.3L14 14",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

export function Logo() {
  return (
    <span class="logo">
      <img src="console/icon.svg" alt="" width={26} height={26} />
      Cairn
    </span>
  );
}

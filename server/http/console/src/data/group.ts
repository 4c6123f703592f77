// Grouping and ordering by name.

/** Orders names so that `hot/2` precedes `hot/10`. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

/** Groups items by a name, and orders the groups by it. */
export function groupBy<Item>(items: Item[], nameOf: (item: Item) => string): [string, Item[]][] {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const group = groups.get(nameOf(item));
    if (group) group.push(item);
    else groups.set(nameOf(item), [item]);
  }
  return [...groups].sort(([a], [b]) => compareNames(a, b));
}

/** `Map.groupBy`, which Node.js 20 lacks. Groups and their items keep the order of `items`. */
export function groupBy<T, Key>(items: Iterable<T>, toKey: (item: T) => Key): Map<Key, T[]> {
  const groups = new Map<Key, T[]>()
  for (const item of items) {
    const key = toKey(item)
    const group = groups.get(key)
    if (group) group.push(item)
    else groups.set(key, [item])
  }
  return groups
}

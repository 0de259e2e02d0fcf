/** managedFields make up half of an object and most of the time to parse it, and no controller reads them. */

/** How Flotilla's API server begins an object that has managedFields, alone or in a watch event. */
const HEAD =
  /^(?:\{"type":"\w+","object":)?\{"apiVersion":"[\w./-]+","kind":"\w+","metadata":\{"resourceVersion":"\d+",(?="managedFields":\[\{)/
/** The first occurrence ends the list, because entries contain no arrays and their strings are escaped. */
const END = '}],"name":'

/** Parses JSON and skips the object's managedFields. Those in a list, or in another server's layout, are kept. */
export function parseSkippingManagedFields(text: string): unknown {
  const head = HEAD.exec(text)?.[0]
  const end = head === undefined ? -1 : text.indexOf(END, head.length)
  return JSON.parse(end < 0 ? text : head + text.slice(end + '}],'.length))
}

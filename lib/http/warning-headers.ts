/** The Warning headers in which Kubernetes returns warnings to clients. */

/** Clients reject oversized headers, and a 3 MiB body can produce many warnings. */
const MAX_WARNING_LENGTH = 1_024
const MAX_WARNINGS_BYTES = 4096

/** Formats one header per warning, such as `299 - "unknown field \"spec.bogus\""`. */
export function warningHeaders(warnings: readonly string[]): Record<string, string[]> {
  if (warnings.length === 0) return {}
  // biome-ignore lint/suspicious/noControlCharactersInRegex: field names may contain them, but headers must not
  const quote = (text: string) => `"${text.replace(/[\u0000-\u001f\u007f-\uffff]/g, '?').replace(/[\\"]/g, '\\$&')}"`
  const headers: string[] = []
  let bytes = 0
  for (const text of warnings) {
    const header = `299 - ${quote(text.slice(0, MAX_WARNING_LENGTH))}`
    bytes += header.length
    if (bytes > MAX_WARNINGS_BYTES) {
      headers.push(`299 - "warnings omitted for lack of space: ${warnings.length - headers.length}"`)
      break
    }
    headers.push(header)
  }
  return { warning: headers }
}

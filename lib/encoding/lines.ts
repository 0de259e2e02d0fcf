const NEWLINE = 10

/**
 * Splits a byte stream into lines, one batch per chunk, reading only as fast as the consumer iterates. Once more than
 * `maxBytes` of a line are buffered, calls `onTooLong` and drops that line. An unterminated last line is dropped too.
 */
export async function* lineBatches(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number,
  onTooLong: () => void,
): AsyncGenerator<readonly string[]> {
  let rest: Buffer[] = []
  let restBytes = 0
  for await (const bytes of source) {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    const end = chunk.lastIndexOf(NEWLINE)
    if (end >= 0) {
      const begin = restBytes > maxBytes ? chunk.indexOf(NEWLINE) + 1 : 0
      const head = chunk.subarray(begin, Math.max(begin, end))
      const text = (rest.length === 0 ? head : Buffer.concat([...rest, head])).toString('utf8')
      rest = []
      restBytes = 0
      yield text.split('\n')
    }
    if (end + 1 === chunk.length || restBytes > maxBytes) continue
    rest.push(chunk.subarray(end + 1))
    restBytes += chunk.length - end - 1
    if (restBytes <= maxBytes) continue
    rest = []
    onTooLong()
  }
}

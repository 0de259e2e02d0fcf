/** Reads streams into memory, up to a limit. */

/** Reads a whole response body. Stops reading and throws `tooLarge()` as soon as it exceeds `maxBytes`. */
export async function readResponseBody(
  body: AsyncIterable<Uint8Array>,
  maxBytes: number,
  tooLarge = (): Error => new Error(`the response is larger than ${maxBytes} bytes`),
): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > maxBytes) throw tooLarge()
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Reads the first `maxBytes` of a body as text, and discards the rest. */
export async function readTruncatedText(body: AsyncIterable<Uint8Array>, maxBytes: number): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    chunks.push(chunk)
    if (bytes >= maxBytes) break
  }
  return Buffer.concat(chunks).subarray(0, maxBytes).toString()
}

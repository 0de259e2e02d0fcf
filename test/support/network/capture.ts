/** Captures the packets of an interface, to check whether a workload's data crosses it in plain text. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { startProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'

/**
 * Resolves with the packets that passed while `work` ran, in Latin-1. `before` enters the interface's namespace. tcpdump
 * discards the packets that it has not read when it stops, so `work` can call `read` to wait for one.
 */
export async function capture(
  before: readonly string[],
  link: string,
  work: (read: () => string) => Promise<unknown>,
): Promise<string> {
  const file = join(tempDir(), 'packets')
  const command = `exec tcpdump -Z root --immediate-mode -B 65536 -U -n -i ${link} -w ${file} 2>&1`
  await using tcpdump = await startProcess([...before, 'sh', '-c', command])
  await tcpdump.waitForLine(/listening on/, { timeoutMs: 20_000 })
  const read = () => readFileSync(file, 'latin1')
  await work(read)
  await tcpdump.stop()
  return read()
}

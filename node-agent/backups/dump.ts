/** Saves the output of a dump command, and checks that restic has stored all of it. */
import { Transform, type Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { DeadlineError, withDeadline } from '../../lib/time/deadline.ts'
import { formatSnapshotTime, type Job, type Member, type Saved } from './job.ts'
import { runPass } from './pass.ts'
import { formatPolicies } from './policy-names.ts'
import type { DumpSettings } from './target.ts'

export async function saveDump(job: Job, member: Member, settings: DumpSettings): Promise<Saved> {
  const snapshotTime = formatSnapshotTime(Date.now())
  let writtenBytes = 0
  const feed = async (input: Writable, signal: AbortSignal): Promise<void> => {
    writtenBytes = await runDump(member, settings, input, signal)
    if (writtenBytes === 0)
      throw new Error('the dump command printed nothing; it must write the dump to standard output, not to a file')
  }
  const { snapshotID, totalBytes } = await runPass(job, member, {
    kind: 'Dump',
    step: 'running the dump command',
    feed,
  })
  if (totalBytes !== writtenBytes)
    throw new Error(`the dump command wrote ${writtenBytes} bytes, but restic stored ${totalBytes}; retry the backup`)
  return { member, method: 'Dump', snapshotID, snapshotTime, totalBytes }
}

/** Resolves with the number of bytes, once all are written to `output`. */
async function runDump(
  { target, policyName }: Member,
  settings: DumpSettings,
  output: Writable,
  signal: AbortSignal,
): Promise<number> {
  let bytes = 0
  const counter = new Transform({
    transform(chunk: Buffer, _, done): void {
      bytes += chunk.length
      done(null, chunk)
    },
  })
  counter.pipe(output, { end: false })
  try {
    await withDeadline(signal, settings.timeoutSeconds * 1_000, (stop) => target.dump(settings, counter, stop))
  } catch (error) {
    if (!(error instanceof DeadlineError)) throw error
    const remedy = `raise dump.timeoutSeconds in ${formatPolicies([policyName])}`
    throw new Error(`the dump command did not finish within ${settings.timeoutSeconds} s; ${remedy}`)
  }
  await finished(counter.end(), { signal })
  return bytes
}

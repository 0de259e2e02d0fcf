/** `flotilla secrets`: status and rotation of the keys that encrypt Secrets at rest. */

import { SECRET_KEYS_PATH, type SecretsReport } from '../../../lib/domain/server-api/secret-keys.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { noteIfInterrupted } from '../client/continuation.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'

const POLL_INTERVAL_MS = 250
/** The server scans all Secrets to answer. */
const TIMEOUT_MS = 60_000
const COLUMNS = ['key', 'created', 'secrets'].map((name) => ({ name }))

async function requestKeyReport({ api, signal }: Session, method: 'GET' | 'POST'): Promise<SecretsReport> {
  return (await api.request(method, SECRET_KEYS_PATH, { signal, timeoutMs: TIMEOUT_MS })).value as SecretsReport
}

const countOf = ({ keys, unencrypted }: SecretsReport): number =>
  keys.reduce((sum, { secrets }) => sum + secrets, unencrypted)

/** Exits with 1 if any Secret is stored unencrypted. */
export async function secretsStatus(session: Session, { output }: { readonly output?: string }): Promise<number> {
  const { out } = session
  const report = await requestKeyReport(session, 'GET')
  if (output === 'json') await out.json(report)
  else {
    const { keys, unencrypted, isRotating, obstacle } = report
    const total = countOf(report)
    await out.line(
      unencrypted > 0
        ? out.paint('bad', `${unencrypted} of ${total} Secrets are not encrypted`)
        : out.paint('good', keys.length > 0 ? 'all Secrets are encrypted' : 'there are no Secrets yet'),
    )
    if (obstacle !== undefined) await out.line(obstacle)
    if (isRotating) await out.line('a key rotation is in progress')
    const rows = keys.map(({ name, createdAt, secrets }) => ({ cells: [name, createdAt, secrets] }))
    if (rows.length > 0) await out.write(`\n${tablePrinter(COLUMNS, { paint: out.paint }).print(rows)}`)
  }
  return report.unencrypted > 0 ? 1 : 0
}

/** Resolves when the old keys are dropped. The rotation continues after Ctrl-C. */
export async function rotateSecrets(session: Session): Promise<void> {
  const { out } = session
  const report = await requestKeyReport(session, 'POST')
  await out.line(`new key ${report.keys[0]?.name}: re-encrypting all Secrets`)
  const onError = noteIfInterrupted(session, { subject: 'the rotation', follow: 'flotilla secrets status' })
  await followRotation(session, report).catch(onError)
  await out.line(`${out.isTerminal ? '\r' : ''}all Secrets are encrypted with the new key; the old key is deleted`)
}

async function followRotation(session: Session, started: SecretsReport): Promise<void> {
  const { out, signal } = session
  let report = started
  let pauseMs = POLL_INTERVAL_MS
  while (report.isRotating && (await sleep(systemClock, pauseMs, signal))) {
    const requestedMs = performance.now()
    report = await requestKeyReport(session, 'GET')
    // Back off so that polling does not slow down the rotation.
    pauseMs = Math.max(POLL_INTERVAL_MS, 4 * (performance.now() - requestedMs))
    if (out.isTerminal) await out.write(`\r${report.keys[0]?.secrets} of ${countOf(report)} `)
  }
  signal.throwIfAborted()
}

/** `flotilla secrets`: status and rotation of the keys that encrypt Secrets at rest. */

import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { SECRET_KEYS_PATH, type SecretsReport } from '../../../lib/domain/server-api/secret-keys.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'

const READ_KEYS: Route<SecretsReport> = { method: 'GET', path: SECRET_KEYS_PATH }
const ROTATE_KEYS: Route<SecretsReport> = { method: 'POST', path: SECRET_KEYS_PATH }
const REPORT_INTERVAL_MS = 250
/** The server scans all Secrets to answer. */
const TIMEOUT_MS = 60_000
const COLUMNS = ['key', 'created', 'secrets'].map((name) => ({ name }))

async function requestKeyReport({ api, signal }: Session, route: Route<SecretsReport>): Promise<SecretsReport> {
  return await callRoute(api, route, { signal, timeoutMs: TIMEOUT_MS })
}

const countSecrets = ({ keys, unencrypted }: SecretsReport): number =>
  keys.reduce((sum, { secrets }) => sum + secrets, unencrypted)

/** Exits with 1 if any Secret is stored unencrypted. */
export async function secretsStatus(session: Session, { output }: { readonly output?: string }): Promise<number> {
  const { out } = session
  const report = await requestKeyReport(session, READ_KEYS)
  if (output === 'json') await out.json(report)
  else {
    const { keys, unencrypted, isRotating, obstacle } = report
    const total = countSecrets(report)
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
  const started = await requestKeyReport(session, ROTATE_KEYS)
  await out.line(`new key ${started.keys[0]?.name}: re-encrypting all Secrets`)
  await follow(session, {
    subject: 'the rotation',
    initial: started,
    read: () => requestKeyReport(session, READ_KEYS),
    check: async (report) => {
      if (out.isTerminal) await out.write(`\r${report.keys[0]?.secrets} of ${countSecrets(report)} `)
      return report.isRotating ? undefined : report
    },
    minIntervalMs: REPORT_INTERVAL_MS,
    continuation: { follow: 'flotilla secrets status' },
  })
  await out.line(`${out.isTerminal ? '\r' : ''}all Secrets are encrypted with the new key; the old key is deleted`)
}

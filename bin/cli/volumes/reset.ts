/** `flotilla volume reset`: the explicit request to start with empty directories. */
import { type BackupSource, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { CLAIMS, UNITS } from '../../../lib/client/resources.ts'
import { readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'
import { parseSource } from './backups.ts'
import { requireCopies } from './copies.ts'
import { replaceData } from './replaced-data.ts'

interface Options {
  readonly namespace?: string
  readonly to?: string
  readonly only?: boolean
  readonly timeout: string
}

/** Several claims are reset together, and their application's other claims keep their data. */
export async function reset(session: Session, words: readonly string[], options: Options): Promise<number> {
  const { api, out } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const named = words.map((word) => parseSource(word, options.namespace ?? api.namespace))
  const targets = [...new Map(named.map((target) => [sourceKey(target), target])).values()]
  const areClaims = targets.every(({ kind, namespace }) => kind !== 'Unit' && namespace === targets[0]?.namespace)
  if (targets.length > 1 && !areClaims) throw new Error('name one unit, or the claims of one application')
  if (options.only && !areClaims) throw new Error('--only applies to claims; omit it for a unit')
  for (const target of targets) await checkTarget(session, target)
  await out.line(`${targets.map(sourceKey).join(', ')}: switching to empty directories`)
  const spec = { empty: true, machineName: options.to }
  const requests = targets.map((target) => ({ target, spec, isExclusive: options.only }))
  return await replaceData(session, requests, timeoutMs)
}

async function checkTarget(session: Session, target: BackupSource): Promise<void> {
  const { api, signal } = session
  const { kind, name, namespace } = target
  await requireCopies(session, target)
  const owner = await readObjectIfExists(api, kind === 'Unit' ? UNITS : CLAIMS, name, { namespace, signal })
  if (owner === undefined)
    throw new Error(`${sourceKey(target)} does not exist; "flotilla volume list" shows the volumes`)
}

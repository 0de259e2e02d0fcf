/** `flotilla volume reset`: the explicit request to start with empty directories. */
import { sourceKey } from '../../../crds/backup/volume-backup.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { CLAIMS, UNITS } from '../../../lib/client/resources.ts'
import { readObjectIfExists } from '../client/objects.ts'
import type { Session } from '../client/session.ts'
import { parseSource } from './backups.ts'
import { requireCopies } from './copies.ts'
import { replaceData } from './replaced-data.ts'

interface Options {
  readonly namespace?: string
  readonly to?: string
  readonly timeout: string
}

export async function reset(session: Session, word: string, options: Options): Promise<number> {
  const { api, out, signal } = session
  const timeoutMs = parseTimeoutMs(options.timeout)
  const target = parseSource(word, options.namespace ?? api.namespace)
  const { kind, name, namespace } = target
  await requireCopies(session, target)
  const owner = await readObjectIfExists(api, kind === 'Unit' ? UNITS : CLAIMS, name, { namespace, signal })
  if (owner === undefined)
    throw new Error(`${sourceKey(target)} does not exist; "flotilla volume list" shows the volumes`)
  await out.line(`${sourceKey(target)}: switching its application to empty directories`)
  return await replaceData(session, [{ target, spec: { empty: true, machineName: options.to } }], timeoutMs)
}

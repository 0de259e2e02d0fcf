/** Hands an upgrade to the fleet: stores the packages on its hosts, and reads and writes the Upgrade. */

import { UPGRADE_NAME, type Upgrade, type UpgradePackage, type UpgradeSpec } from '../../../crds/upgrade/upgrade.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { UPGRADES } from '../../../lib/client/resources.ts'
import { createObject, patchObject, readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import type { Permission } from '../../../lib/domain/operations/client/permissions.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import { BACKUP_PATH } from '../../../lib/domain/server-api/backup.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import { RECOVERY_MS } from './bootstrap.ts'
import { type Host, type PackageFile, runsServer, SERVER_REMEDY } from './plan.ts'
import { retryFor, type UpgradeSession } from './survey.ts'

const MIN_HOLDERS = 2

export const UPGRADE_PERMISSIONS: readonly Permission[] = [
  ...['get', 'list', 'create', 'patch'].map((verb) => ({ verb, group: UPGRADES.group, resource: UPGRADES.plural })),
  { verb: 'create', group: UPGRADES.group, resource: 'machines', subresource: 'exec' },
  { verb: 'get', path: BACKUP_PATH },
]

/** Also undefined if the server predates the kind. */
export function readUpgrade({ api, signal }: Session): Promise<Upgrade | undefined> {
  return readObjectIfExists(api, UPGRADES, UPGRADE_NAME, { signal })
}

export function cancelUpgrade({ api, signal }: Session): Promise<Upgrade> {
  return patchObject(api, UPGRADES, UPGRADE_NAME, { body: { spec: { cancel: true } }, signal })
}

/** Replaces any earlier request. */
export function writeUpgrade({ api, signal }: Session, spec: UpgradeSpec): Promise<Upgrade> {
  const write = async (): Promise<Upgrade> => {
    try {
      return await createObject(api, UPGRADES, { metadata: { name: UPGRADE_NAME }, spec }, { signal })
    } catch (error) {
      if (isApiError(error, 404)) throw new Error(`the servers must be upgraded first; ${SERVER_REMEDY}`)
      if (!isApiError(error, 409)) throw error
      const body = [{ op: 'replace', path: '/spec', value: spec }]
      return patchObject(api, UPGRADES, UPGRADE_NAME, { type: 'json', body, signal })
    }
  }
  return retryTransient(signal, write, { untilMs: performance.now() + RECOVERY_MS })
}

export function toUpgradePackage(file: PackageFile): UpgradePackage {
  const { architecture, sha256, build, sizeBytes, installedBytes, storeFormats } = file
  return { architecture, sha256, build, sizeBytes, installedBytes, storeFormats }
}

/** Stores all packages on every server, and on at least two hosts. Returns the hosts that accepted them. */
export async function uploadPackages(
  session: UpgradeSession,
  candidates: readonly Host[],
  packages: readonly PackageFile[],
): Promise<string[]> {
  const holders: string[] = []
  for (const host of candidates) {
    if (holders.length >= MIN_HOLDERS && !runsServer(host)) break
    try {
      for (const file of packages) await upload(session, host, file)
      holders.push(host.name)
    } catch (error) {
      session.signal.throwIfAborted()
      await session.reporter.line(`${host.name}: cannot store the package: ${errorMessage(error)}`)
    }
  }
  return holders
}

async function upload(session: UpgradeSession, { name }: Host, file: PackageFile): Promise<void> {
  const { hosts, reporter, signal } = session
  await reporter.host({ name, phase: 'Preparing' }, file.version)
  const copy = await retryFor(session, RECOVERY_MS, () => hosts.store(name, file, file.content, signal))
  if (copy.state !== 'stored') throw new Error(copy.message)
}

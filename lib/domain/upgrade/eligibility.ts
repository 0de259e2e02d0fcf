/** Decides whether a host gets a package. The command's checks and the controller share these rules. Pure. */

import type { Machine } from '../../../crds/machine/machine.ts'
import type { UpgradePackage } from '../../../crds/upgrade/upgrade.ts'
import { hasActiveRequest } from '../machines/drain-request.ts'
import { isMachineReady } from '../machines/state.ts'
import type { Facts, Installation } from './facts.ts'
import { isServer } from './hosts.ts'

export interface Eligible<P extends UpgradePackage = UpgradePackage> {
  readonly is: 'eligible'
  readonly package: P
  readonly installed: Installation
  readonly migratesStore: boolean
}

export interface Ineligible {
  readonly is: 'up to date' | 'not packaged' | 'newer' | 'refused'
  readonly reason: string
}

export const NOT_PACKAGED: Ineligible = {
  is: 'not packaged',
  reason: 'skipped, because it does not run the Debian package',
}
export const STORE_MIGRATION =
  'this version migrates the store, so a server that fails cannot roll back and needs the backup; pass --allow-store-migration to accept that'

/** Those of 0.1.0 and 0.2.0, whose packages do not declare them. */
const UNDECLARED_FORMATS = 'embedded=4 etcd=2'

export function checkEligibility<P extends UpgradePackage>(
  facts: Facts,
  packages: readonly P[],
): Eligible<P> | Ineligible {
  const { installed } = facts
  if (installed === undefined) return NOT_PACKAGED
  const { version, order, status, architecture, store } = installed
  const refuse = (reason: string): Ineligible => ({ is: 'refused', reason })
  if (order === 'newer')
    return { is: 'newer', reason: `runs ${version}, which is newer than the package; downgrades are not supported` }
  if (!status.endsWith(' ok installed')) return refuse(`dpkg reports "${status}"; reinstall the package there`)

  const wanted = packages.find((candidate) => candidate.architecture === architecture)
  const isRebuilt = wanted !== undefined && wanted.build !== installed.build
  if (order === 'same' && !isRebuilt) return { is: 'up to date', reason: `already has ${version}` }
  if (status.startsWith('hold')) return refuse('the package is on hold; run "apt-mark unhold flotilla" there')
  if (wanted === undefined) return refuse(`needs a package for ${architecture}; pass one for each architecture`)

  const changesFormat = findStoreFormat(installed.formats, store) !== findStoreFormat(wanted.storeFormats, store)
  return { is: 'eligible', package: wanted, installed, migratesStore: isServer(facts) && changesFormat }
}

function findStoreFormat(formats: string | undefined, store: string): string | undefined {
  const entries = (formats || UNDECLARED_FORMATS).split(' ')
  return entries.find((entry) => entry.startsWith(`${store}=`))
}

/** Why the machine cannot be upgraded at the moment. */
export function explainUnavailable(machine: Readonly<Machine>): string | undefined {
  const remedy = `see "flotilla why machine/${machine.metadata.name}"`
  if (!isMachineReady(machine)) return `is not Ready; ${remedy}`
  if (hasActiveRequest(machine)) return `is being drained; ${remedy}`
  return undefined
}

/** The package's agent always uses the system's systemd, so other machines need no inspection. */
export function mayRunPackage({ status }: Readonly<Machine>): boolean {
  return status?.unitDriver === 'system'
}

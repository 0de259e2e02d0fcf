/** The declarations of all `flotilla.dev/` keys. Import a key itself from the file of its subject. */
import { declareAccessKeys } from './access.ts'
import { declareBackupKeys } from './backups.ts'
import { declareComposeKeys } from './compose.ts'
import { declareContainerKeys } from './containers.ts'
import type { KeyDeclaration } from './declaration.ts'
import { declareImageKeys } from './images.ts'
import { declareIngressKeys } from './ingress.ts'
import { declareMachineKeys } from './machines.ts'
import { declareNetworkKeys } from './network.ts'
import { declareServerKeys } from './server.ts'
import { declareVolumeKeys } from './volumes.ts'
import { declareWorkloadKeys } from './workloads.ts'

/** By the heading on the reference page. */
export const KEYS_BY_SUBJECT: Readonly<Record<string, readonly KeyDeclaration[]>> = {
  Workloads: declareWorkloadKeys(),
  Compose: declareComposeKeys(),
  Volumes: declareVolumeKeys(),
  Backups: declareBackupKeys(),
  Images: declareImageKeys(),
  Network: declareNetworkKeys(),
  Ingress: declareIngressKeys(),
  Machines: declareMachineKeys(),
  Access: declareAccessKeys(),
  Server: declareServerKeys(),
  'Docker containers': declareContainerKeys(),
}

export const KEYS: readonly KeyDeclaration[] = Object.values(KEYS_BY_SUBJECT).flat()

/** A key has several declarations if its meaning depends on the object that carries it. */
export function findDeclarations(key: string): KeyDeclaration[] {
  const own = KEYS.filter((declaration) => declaration.key === key)
  const prefix = key.slice(0, key.indexOf('/') + 1)
  return own.length > 0 ? own : KEYS.filter((declaration) => declaration.key === prefix)
}

/** Upgrade: the rollout of a package of Flotilla itself to the fleet's Debian hosts. */
import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { durationOr } from '../kind/duration.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'

/** A fleet has one Upgrade, so two rollouts cannot compete. */
export const UPGRADE_NAME = 'flotilla'

const MAX_DURATION_MS = 365 * 86_400_000

const Package = z.strictObject({
  architecture: z.string().min(1).describe('Debian architecture, such as amd64.'),
  sha256: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .describe('SHA-256 digest of the package file.'),
  build: z.string().min(1).describe('Digest of the files in the package, which distinguishes builds of one version.'),
  sizeBytes: z.int().min(1).describe('Size of the package file.'),
  installedBytes: z.int().min(0).describe('Size of the installed files.'),
  storeFormats: z.string().optional().describe('Store formats of the package, such as "embedded=4 etcd=2".'),
})

const Spec = z.strictObject({
  version: z
    .string()
    .regex(/^\d[A-Za-z0-9.+~:-]{0,99}$/)
    .describe('Debian version of the packages. A host that runs a newer version is skipped.'),
  packages: z.array(Package).min(1).max(16).describe('One package for each architecture.'),
  holders: z.array(z.string()).describe('Machines that store the package files, from which the others copy them.'),
  soak: z.string().default('15s').describe('How long a host must stay healthy.'),
  healthTimeout: z.string().default('2m').describe('How long a host may take to become healthy.'),
  allowStoreMigration: z.boolean().optional().describe('If true, servers are upgraded even if they cannot roll back.'),
  skipBackupFor: z
    .string()
    .optional()
    .describe('If equal to version, no server takes a backup first. "flotilla upgrade" sets it after taking its own.'),
  requestedAt: z.string().optional().describe('Time of the request. Any change to the spec retries the failed hosts.'),
  cancel: z.boolean().optional().describe('If true, no further host is upgraded. Hosts that are installing finish.'),
})

const HOST_PHASES = [
  'Preparing',
  'Waiting',
  'Staged',
  'Installing',
  'Upgraded',
  'UpToDate',
  'Skipped',
  'Refused',
  'Unchanged',
  'RolledBack',
  'Failed',
  'Unknown',
] as const

const Host = z.strictObject({
  name: z.string().describe('Name of the Machine.'),
  phase: z
    .enum(HOST_PHASES)
    .describe('A Waiting host is retried automatically. RolledBack, Failed and Unknown halt the upgrade.'),
  phaseTime: z.string().describe('Time at which the phase began.'),
  message: z.string().optional().describe('Why the host is waiting, was left out or has failed.'),
  server: z.boolean().describe('True if the host runs an API server.'),
  hostname: z.string().optional().describe("Host name, which identifies the host of the controllers' leader."),
  previousVersion: z.string().optional().describe('Version that the package replaces. Set if the host needs it.'),
  deadline: z.string().optional().describe('Time by which an installing host must report its result.'),
})

const Backup = z.strictObject({
  server: z.string().describe('Host name of the server that stores the file.'),
  file: z.string().describe('Path of the backup on that server.'),
  keyFile: z.string().describe('Path of the key that decrypts it.'),
})

const Status = z.strictObject({
  phase: z
    .enum(['RollingOut', 'Incomplete', 'Halted', 'Canceled', 'Complete'])
    .describe('An Incomplete upgrade continues when a host becomes available. A Halted one needs a new request.'),
  message: z.string().describe('What the upgrade is doing or waiting for.'),
  waitingFor: z.string().optional().describe('The reboot, etcd member, backup or hosts that hold the rollout up.'),
  upgraded: z.int().describe('Number of hosts that run the package.'),
  total: z.int().describe('Number of hosts that are not skipped.'),
  hosts: z.array(Host).describe('The machines that the fleet had when the upgrade was requested.'),
  backup: Backup.optional().describe('The backup of the store that was taken before the first host installed.'),
  lockID: z.string().optional().describe('Set while reboots are suspended. Copied to each UpdatePolicy.'),
  observedGeneration: z.int().describe('Generation of the spec that this status refers to.'),
})

export const Upgrade = defineKind({
  ...FLOTILLA,
  kind: 'Upgrade',
  plural: 'upgrades',
  scope: 'Cluster',
  status: true,
  description: 'The rollout of a package of Flotilla to the Debian hosts. "flotilla upgrade" writes it.',
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Version', type: 'string', jsonPath: '.spec.version', description: 'Version of the packages.' },
    { name: 'Phase', type: 'string', jsonPath: '.status.phase', description: 'Phase of the rollout.' },
    { name: 'Upgraded', type: 'integer', jsonPath: '.status.upgraded', description: 'Hosts that run the package.' },
    { name: 'Hosts', type: 'integer', jsonPath: '.status.total', description: 'Hosts that are not skipped.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'Current step.', priority: 1 },
  ],
  check: checkUpgrade,
})
export type Upgrade = ObjectOf<typeof Upgrade>
export type UpgradeSpec = Readonly<z.infer<typeof Spec>>
export type UpgradeStatus = Readonly<z.infer<typeof Status>>
export type UpgradePackage = Readonly<z.infer<typeof Package>>
export type UpgradeBackup = Readonly<z.infer<typeof Backup>>
export type HostStatus = Readonly<z.infer<typeof Host>>
export type HostPhase = HostStatus['phase']

function checkUpgrade(object: ApiObject): Violation[] {
  const spec = object.spec as UpgradeSpec
  const violations: Violation[] = []
  if (object.metadata.name !== UPGRADE_NAME)
    violations.push({ path: ['metadata', 'name'], message: `must be "${UPGRADE_NAME}"; a fleet has one Upgrade` })
  for (const field of ['soak', 'healthTimeout'] as const) {
    if (durationOr(spec[field], Number.POSITIVE_INFINITY) > MAX_DURATION_MS)
      violations.push({ path: ['spec', field], message: 'must be a duration of at most a year, such as 90s or 5m' })
  }
  const architectures = new Set(spec.packages.map(({ architecture }) => architecture))
  if (architectures.size < spec.packages.length)
    violations.push({ path: ['spec', 'packages'], message: 'must have only one package for each architecture' })
  return violations
}

export function isCanceled({ metadata, spec }: Readonly<Upgrade>): boolean {
  return spec.cancel === true || metadata.deletionTimestamp !== undefined
}

/** Undefined while the status still describes an earlier request. */
export function currentStatus({ metadata, status }: Readonly<Upgrade>): UpgradeStatus | undefined {
  return status?.observedGeneration === metadata.generation ? status : undefined
}

export function upgradePhase(upgrade: Readonly<Upgrade>): UpgradeStatus['phase'] {
  return currentStatus(upgrade)?.phase ?? 'RollingOut'
}

export function isFinished(upgrade: Readonly<Upgrade>): boolean {
  const phase = upgradePhase(upgrade)
  return phase === 'Complete' || phase === 'Canceled'
}

export function hasPackage({ phase }: HostStatus): boolean {
  return phase === 'Upgraded' || phase === 'UpToDate'
}

/** Whether the package may be broken, so that no other host must get it. */
export function hasFailed({ phase }: HostStatus): boolean {
  return phase === 'RolledBack' || phase === 'Failed' || phase === 'Unknown'
}

/** Whether the host cannot get the package because of its own condition. */
export function isLeftOut({ phase }: HostStatus): boolean {
  return phase === 'Waiting' || phase === 'Refused' || phase === 'Unchanged'
}

import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf } from '../kind/kind.ts'
import { Conditions, Quantity, Taint } from '../kind/metadata.ts'
import { AgentFeatures } from './agent-features.ts'
import { checkDrainRequest, DrainRequest, DrainStatus, dropCanceledRequest } from './drain-fields.ts'
import { FailedBackend } from './failed-backends.ts'
import { Isolation, PeerLink } from './isolation-fields.ts'
import { LastReboot } from './last-reboot.ts'
import { LeftBehindData } from './left-behind-data.ts'
import { ClosedSockets, MachineSockets } from './listening-sockets.ts'
import { type MachineFaults, summarizeFault } from './machine-faults.ts'
import { Offender } from './offenders.ts'
import { PortConflicts } from './port-conflicts.ts'
import { checkPublicAddress } from './public-address.ts'

const Resources = z.record(z.string(), Quantity)

const RELEASE_ID = {
  version: z.string().describe('Version of the release.'),
  sha256: z.string().optional().describe('SHA-256 digest of the release bundle.'),
}

const UpdateSlot = z.strictObject({
  name: z.string().describe('Name of the slot.'),
  version: z.string().optional().describe('Version of the system image in the slot.'),
  state: z.string().optional().describe('good or bad, as recorded for the boot loader.'),
  booted: z.boolean().optional().describe('True for the slot that the machine booted from.'),
})

export const UPDATE_PHASES = [
  'Idle',
  'Available',
  'Downloading',
  'Verified',
  'Staging',
  'Staged',
  'Queued',
  'Granted',
  'Draining',
  'Activating',
  'Rebooting',
  'Trial',
  'Soaking',
  'Confirmed',
  'Failed',
  'FellBack',
  'RollingBack',
  'RolledBack',
  'Held',
  'Blocked',
  'Unable',
] as const

/** Written only by the agent. */
const MachineUpdate = z.strictObject({
  phase: z.enum(UPDATE_PHASES).describe('Current phase of the update.'),
  engine: z.string().optional().describe('Update engine of the machine: rauc or packages.'),
  version: z.string().optional().describe('Version that the machine is running.'),
  staged: z.strictObject(RELEASE_ID).optional().describe('Release that the next coordinated reboot activates.'),
  progressPercent: z.int().min(0).max(100).optional().describe('Progress of the current phase, in percent.'),
  bootTry: z.int().optional().describe('Number of the current attempt to boot a new image, starting at 1.'),
  message: z.string().optional().describe('Human-readable details of the phase.'),
  since: z.string().optional().describe('Time at which the phase began.'),
  bootID: z.string().optional().describe('Boot during which the agent reported this status.'),
  rejected: z
    .array(
      z.strictObject({
        ...RELEASE_ID,
        reason: z.string().describe('Why the release was rejected.'),
        source: z
          .string()
          .optional()
          .describe(
            'Set if the bundle was refused before it booted: its URL and settings. The rejection applies only to these.',
          ),
      }),
    )
    .optional()
    .describe('Releases that were rejected or failed on this machine. They are not retried.'),
  failedBootLog: z.string().optional().describe('Last lines of the journal of the most recent failed boot.'),
  observedGeneration: z
    .int()
    .optional()
    .describe(
      'Generation of the Machine that the agent has observed. The agent no longer uses a reboot lock that this generation revoked.',
    ),
  conditions: Conditions.optional().describe('Conditions of the update.'),
})

const FIELDS = {
  spec: z
    .strictObject({
      unschedulable: z
        .boolean()
        .optional()
        .describe('If true, no new units or pods are scheduled on the machine (kubectl cordon).'),
      taints: z.array(Taint).optional().describe('Taints that repel units and pods without a matching toleration.'),
      drain: DrainRequest.optional().describe(
        'Request to move the volumes off the machine or to remove it, with a drain. Uncordoning cancels it.',
      ),
      desiredUpdate: z
        .strictObject({
          version: z.string().describe('Version of the release to install.'),
          url: z.string().optional().describe('URL of the release bundle.'),
          sha256: z.string().optional().describe('Expected SHA-256 digest of the release bundle.'),
          compatible: z
            .string()
            .optional()
            .describe('RAUC compatible string of the release. The machine rejects the release if its own differs.'),
          allowDowngrade: z
            .boolean()
            .optional()
            .describe('If true, the machine installs the release even if it runs a newer version.'),
          allowReboot: z.boolean().optional().describe('True while the machine holds a reboot lock.'),
          bootID: z
            .string()
            .optional()
            .describe('Boot for which the reboot lock is valid. The machine does not reboot if this is unset.'),
          until: z.string().optional().describe('Time at which the reboot lock expires unless the reboot has begun.'),
          rollback: z.boolean().optional().describe('If true, the machine rolls back to its previous release.'),
          policy: z.string().optional().describe('Name of the UpdatePolicy that governs the update.'),
        })
        .optional()
        .describe('System release that the machine should run. Set by the update controller.'),
    })
    .optional(),
  status: z
    .strictObject({
      machineID: z.string().optional().describe('Contents of /etc/machine-id: 32 hexadecimal digits.'),
      bootID: z.string().optional().describe('Identifier of the current boot. It changes on every reboot.'),
      lastReboot: LastReboot.optional().describe('The most recent reboot since the machine joined.'),
      isolation: Isolation.optional().describe(
        'Recent failures of the machine, and whether they keep it out of service. Set by a controller.',
      ),
      peerLinks: z
        .array(PeerLink)
        .optional()
        .describe("Results of the agent's probes of other machines. Absent while all of them succeed."),
      addresses: z
        .array(
          z.strictObject({
            type: z.enum(['InternalIP', 'ExternalIP', 'Hostname']).describe('Type of the address.'),
            address: z.string().describe('IP address or host name.'),
          }),
        )
        .optional()
        .describe('Addresses at which the machine is reachable.'),
      networks: z
        .array(z.string())
        .optional()
        .describe('IPv4 ranges that the machine is attached to, other than the pod network.'),
      serviceCIDR: z
        .string()
        .optional()
        .describe('Service range that the agent has applied, unless it is 10.96.0.0/16.'),
      capacity: Resources.optional().describe('Total resources of the machine: cpu, memory and units.'),
      allocatable: Resources.optional().describe('Resources that are available to units and pods.'),
      conditions: Conditions.optional().describe('Conditions of the machine, such as Ready.'),
      osImage: z.string().optional().describe('Name of the operating system, from os-release.'),
      osVersion: z.string().optional().describe('Version of the operating system, from os-release.'),
      kernelVersion: z.string().optional().describe('Kernel release.'),
      architecture: z.string().optional().describe('CPU architecture.'),
      agentVersion: z.string().optional().describe('Version of the Flotilla agent.'),
      allowedUnsafeSysctls: z.array(z.string()).optional().describe('Unsafe sysctls that the agent lets pods set.'),
      agentFeatures: AgentFeatures.optional().describe('Features that the agent supports and older ones ignore.'),
      systemdVersion: z.string().optional().describe('Version of systemd.'),
      dockerVersion: z.string().optional().describe('Version of Docker when the machine last ran a pod.'),
      swapBytes: z.int().optional().describe('Size of the swap space. Absent if there is none.'),
      unitDriver: z.string().optional().describe('Driver that runs units on the machine: system, user or process.'),
      agent: z
        .strictObject({
          address: z.string().describe('Address of the agent.'),
          port: z.int().min(1).max(65535).describe('TCP port of the agent.'),
        })
        .optional()
        .describe('Endpoint at which the API server connects to the agent for logs and exec.'),
      listens: MachineSockets.optional().describe(
        'Listening sockets on the machine that do not belong to a Unit or Pod.',
      ),
      closedSockets: ClosedSockets.optional().describe(
        'Sockets of host services that have stopped listening. Their ports stay reserved. Set by the API server.',
      ),
      portConflicts: PortConflicts.optional().describe(
        'Ports of LoadBalancer Services that a process or pod of the machine already uses.',
      ),
      failedBackends: z
        .array(FailedBackend)
        .optional()
        .describe("Ready endpoints to which the machine's ingress proxy cannot connect. At most 40 are listed."),
      loadedImages: z
        .array(z.string())
        .optional()
        .describe('IDs of the LoadedImages that the machine stores and can send to others.'),
      preparedTemplates: z
        .array(z.string())
        .optional()
        .describe('Pod templates of Compose services, as NAMESPACE/HASH, whose image was pulled in the last hour.'),
      containerFiles: z
        .array(z.string())
        .optional()
        .describe(
          "Workloads, as NAMESPACE/KIND/NAME, whose containers' files the machine keeps for their next pod. With @HASH, only for a pod of another template. With #data, a Compose service that waits for the machine.",
        ),
      offenders: z
        .array(Offender)
        .optional()
        .describe('Workloads that the machine has stopped or throttled in the last hour, to protect itself.'),
      leftBehindData: z
        .array(LeftBehindData)
        .optional()
        .describe("Data of images' VOLUME paths that workloads have left on the machine. It does not expire."),
      keyHashes: z
        .array(z.string())
        .optional()
        .describe(
          'SHA-256 hashes of the public keys that the machine may authenticate with. Removing a hash revokes the key.',
        ),
      authorities: z
        .array(z.string())
        .optional()
        .describe('SHA-256 hashes of the keys of the CAs that the agent trusts. The first CA signed its certificate.'),
      updateSlots: z.array(UpdateSlot).optional().describe('System image slots of a machine that is updated by RAUC.'),
      update: MachineUpdate.optional().describe('Progress of the system update.'),
      drain: DrainStatus.optional().describe('Progress of spec.drain.'),
      cloudConfig: z
        .strictObject({
          source: z.string().describe('Path or URL of the cloud-config.'),
          sha256: z.string().describe('SHA-256 digest of the cloud-config.'),
          appliedAt: z.string().describe('Time at which the cloud-config was applied.'),
          drifted: z.array(z.string()).describe('Items on the machine that no longer match the cloud-config.'),
        })
        .optional()
        .describe('The most recently applied cloud-config.'),
      observedGeneration: z.int().optional().describe('Generation of the spec that this status refers to.'),
    })
    .optional(),
}

export const Machine = defineKind({
  ...FLOTILLA,
  kind: 'Machine',
  plural: 'machines',
  shortNames: ['ma'],
  scope: 'Cluster',
  status: true,
  description:
    'A Linux machine in the cluster. Its agent registers it and reports its status. Users can label, taint and cordon it.',
  selectableFields: [],
  fields: () => FIELDS,
  applyDefaults: dropCanceledRequest,
  check: (machine, previous) => [...checkDrainRequest(machine, previous), ...checkPublicAddress(machine)],
  columns: [
    {
      name: 'Ready',
      type: 'string',
      jsonPath: '.status.conditions[?(@.type=="Ready")].status',
      description: 'Whether the agent is responding and can run units.',
    },
    {
      name: 'Address',
      type: 'string',
      jsonPath: '.status.addresses[0].address',
      description: 'Primary address of the machine.',
    },
    {
      name: 'Driver',
      type: 'string',
      jsonPath: '.status.unitDriver',
      description: 'Driver that runs units on the machine.',
    },
    {
      name: 'Cordoned',
      type: 'boolean',
      jsonPath: '.spec.unschedulable',
      description: 'Whether scheduling on the machine is disabled.',
      priority: 1,
    },
    { name: 'OS', type: 'string', jsonPath: '.status.osImage', description: 'Operating system.', priority: 1 },
    { name: 'Kernel', type: 'string', jsonPath: '.status.kernelVersion', description: 'Kernel release.', priority: 1 },
    {
      name: 'Machine-ID',
      type: 'string',
      jsonPath: '.status.machineID',
      description: 'Contents of /etc/machine-id.',
      priority: 1,
    },
    { name: 'Version', type: 'string', jsonPath: '.status.agentVersion', description: 'Version of the agent.' },
    {
      name: 'Age',
      type: 'date',
      jsonPath: '.metadata.creationTimestamp',
      description: 'Time since the machine joined.',
    },
    { name: 'Update', type: 'string', jsonPath: '.status.update.phase', description: 'Phase of the system update.' },
    {
      name: 'Release',
      type: 'string',
      jsonPath: '.status.update.version',
      description: 'System release that the machine is running.',
      priority: 1,
    },
    {
      name: 'Reason',
      type: 'string',
      jsonPath: '.status.conditions[?(@.type=="Ready")].reason',
      description: 'Reason of the Ready condition.',
      priority: 1,
    },
    {
      name: 'Since',
      type: 'date',
      jsonPath: '.status.conditions[?(@.type=="Ready")].lastTransitionTime',
      description: 'Time since the Ready condition last changed.',
      priority: 1,
    },
    {
      name: 'Zone',
      type: 'string',
      jsonPath: '.metadata.labels.zone',
      description: 'Value of the label zone or topology.kubernetes.io/zone.',
      priority: 1,
      cell: ({ metadata: { labels } }) => labels?.zone ?? labels?.['topology.kubernetes.io/zone'] ?? null,
    },
    {
      name: 'Fault',
      type: 'string',
      jsonPath: '.status.conditions[?(@.type=="DiskFailure")].type',
      description: 'Failure of a disk or of Docker, or else Isolated or HeldBack.',
      cell: (machine) => summarizeFault(machine as MachineFaults) ?? null,
    },
  ],
})
export type Machine = ObjectOf<typeof Machine>

/** Assembles the real agent's subsystems for Units and data, as `node-agent/main.ts` does, on a modeled host. */
import { setMaxListeners } from 'node:events'
import { AGENT_FEATURES } from '../../../crds/machine/agent-features.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { monotonicUs } from '../../../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { backupsRunnable } from '../../../node-agent/backups/index.ts'
import { createDataCopies } from '../../../node-agent/data-copies/index.ts'
import { heartbeat } from '../../../node-agent/machine/heartbeat.ts'
import { createMembership } from '../../../node-agent/machine/membership.ts'
import { registration } from '../../../node-agent/machine/registration.ts'
import type { MachineFacts } from '../../../node-agent/machine/status.ts'
import { openStateCopies } from '../../../node-agent/state-copies/index.ts'
import { createExclusive } from '../../../node-agent/units/exclusive.ts'
import { unitsRunnable } from '../../../node-agent/units/index.ts'
import { createUploads } from '../../../node-agent/volume-transfers/import/uploads.ts'
import { createVolumeReceiver } from '../../../node-agent/volume-transfers/index.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import { kernel, rejectUnmodeled } from '../runtime/kernel.ts'
import { createTraceLog } from '../runtime/log.ts'
import type { Host } from './model.ts'
import { modelPods } from './pods.ts'
import { openTransferStream } from './transfer-stream.ts'

export async function runAgent(host: Host): Promise<void> {
  const { name, dataDir, systemd: driver } = host
  const log = createTraceLog()
  const { signal } = new AbortController()
  setMaxListeners(0, signal)
  const client: ApiClient = {
    ...connect({ kubeconfigPath: name, dropsManagedFields: true }),
    upgrade: (_kind, transferName, request) => openTransferStream(transferName, request),
  }
  const options = {
    client,
    name,
    machineName: name,
    dataDir,
    driver,
    leaseDurationMs: DEFAULT_LEASE_DURATION_MS,
    log,
    signal,
  }

  const events = createRecorder({ client, component: 'flotilla-agent', host: name, log })
  const copies = createDataCopies(options)
  const stateCopies = await openStateCopies({
    ...options,
    records: copies.informer,
    checkRollback: copies.checkRollback,
  })
  const register = registration({ ...options, readMachineFacts: async () => describeMachine(host) })
  const exclusive = createExclusive({ ...options, nowUs: monotonicUs })
  const membership = createMembership(client, register, log)
  const asMember = { ...options, client: membership.client }
  const units = unitsRunnable({
    ...asMember,
    exclusive,
    stateCopies,
    epoch: host.bootID,
    staticUnits: { list: () => [], subscribe: () => () => {} },
    isInRotation: () => false,
    isPodContainer: () => false,
    onHostSockets: () => {},
    onDriverError: () => {},
    onEvent: ({ metadata }, _event, message) => kernel.record(`event ${name}: ${metadata.name}: ${message}`),
  })
  const loadedImages = { pull: () => rejectUnmodeled('image pulls') }
  const transfers = createVolumeReceiver({ ...options, stateCopies, loadedImages, uploads: createUploads() })
  const pods = modelPods(host, { ...asMember, events, copies, transfers })
  const onRenewed = (sentAtUs: number): Promise<void> => {
    register.onLeaseRenewed()
    return exclusive.renewed(sentAtUs)
  }
  const beat = heartbeat({ ...options, onRenewed, onOutcome: membership.observe })
  const backups = backupsRunnable({ ...options, copies })
  await group('agent', [backups, events, beat, register, units, pods, transfers, copies, stateCopies]).start(signal)
}

function describeMachine({ machineID, bootID }: Host): MachineFacts {
  const resources = { cpu: '4', memory: '8Gi' }
  return {
    facts: { machineID, bootID, capacity: resources, allocatable: resources },
    agentVersion: packageFile.version,
    agentFeatures: AGENT_FEATURES,
    driver: 'system',
    driverError: undefined,
    docker: { isUsed: true, error: undefined },
    endpoint: undefined,
  }
}

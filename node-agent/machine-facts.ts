/** Collects the state of the agent's subsystems for the Machine's status. */

import { AGENT_FEATURES } from '../crds/machine/agent-features.ts'
import { DISK_FAILURE } from '../crds/machine/machine-faults.ts'
import { withDeadline } from '../lib/time/deadline.ts'
import packageFile from '../package.json' with { type: 'json' }
import { cloudConfigWatch } from './cloud-config/record.ts'
import type { LoadedImages } from './images/index.ts'
import type { ConditionRegistry } from './machine/conditions.ts'
import { type Facts, readFacts } from './machine/facts.ts'
import type { MachineFacts } from './machine/status.ts'
import type { SubsystemState } from './machine/subsystem-state.ts'
import type { AgentOptions } from './options.ts'
import { idleEngineState } from './pods/engine.ts'
import type { Offenders } from './pressure/offenders.ts'
import type { AgentEndpoint } from './server/server.ts'

interface Reporters {
  readonly loadedImages: LoadedImages
  readonly conditions: ConditionRegistry
  readonly offenders: Offenders
}

const READ_TIMEOUT_MS = 3_000

export function createMachineFactsReader(
  { driver, address, renewal, dockerSocket, dataDir, allowedUnsafeSysctls = [] }: AgentOptions,
  endpoint: AgentEndpoint | undefined,
  manager: SubsystemState,
  { loadedImages, conditions, offenders }: Reporters,
): () => Promise<MachineFacts> {
  const hasSystemd = driver.kind === 'system' || driver.kind === 'user'
  const checkCloudConfig = cloudConfigWatch(dataDir)
  const hasFailedDisk = (): boolean => conditions.find(DISK_FAILURE) !== undefined
  const readHost = withLastResult<Facts>(async (last) => {
    if (last && hasFailedDisk()) return last
    const facts = await readFacts({ hasSystemd, address })
    return last?.machineID && !facts.machineID ? last : facts
  })
  const readCloudConfig = withLastResult<Pick<MachineFacts, 'cloudConfig'>>(
    async (last) => {
      const current = hasFailedDisk() ? undefined : await checkCloudConfig()
      return { cloudConfig: current ?? last?.cloudConfig }
    },
    { cloudConfig: undefined },
  )
  return async () => {
    const [facts, { cloudConfig }] = await Promise.all([readHost(), readCloudConfig()])
    manager.hostAddress = addressOf(facts)
    return {
      facts,
      agentVersion: packageFile.version,
      agentFeatures: AGENT_FEATURES,
      allowedUnsafeSysctls,
      driver: driver.kind,
      driverError: manager.driverError,
      network: manager.network,
      failedBackends: manager.failedBackends,
      update: manager.update,
      listens: manager.listens,
      portConflicts: manager.portConflicts,
      loadedImages: loadedImages.heldIds(),
      preparedTemplates: loadedImages.preparedTemplates(),
      ...manager.containerFiles,
      offenders: offenders.list(),
      cloudConfig,
      docker: manager.docker.isUsed ? manager.docker : idleEngineState(dockerSocket),
      authorities: renewal?.authorities,
      endpoint: endpoint && { address: endpointAddress(endpoint, facts), port: endpoint.port },
    }
  }
}

/** Falls back to the last result if `read` fails or hangs, so that a failed disk cannot prevent its own report. */
function withLastResult<T>(read: (last: T | undefined) => Promise<T>, initial?: T): () => Promise<T> {
  let last = initial
  let inFlight: Promise<T> | undefined
  const refresh = async (): Promise<T> => {
    try {
      last = await read(last)
      return last
    } finally {
      inFlight = undefined
    }
  }
  return () => {
    inFlight ??= refresh()
    const [reading, fallback] = [inFlight, last]
    if (fallback === undefined) return reading
    return withDeadline(undefined, READ_TIMEOUT_MS, () => reading).catch(() => fallback)
  }
}

/** A wildcard endpoint is advertised at the machine's own address. */
function endpointAddress(endpoint: AgentEndpoint, facts: Facts): string {
  const isEverywhere = endpoint.host === '0.0.0.0' || endpoint.host === '::'
  return isEverywhere ? addressOf(facts) : endpoint.host
}

function addressOf({ addresses }: Facts): string {
  return addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '127.0.0.1'
}

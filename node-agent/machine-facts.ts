/** Collects the state of the agent's subsystems for the Machine's status. */

import { AGENT_FEATURES } from '../crds/machine/agent-features.ts'
import packageFile from '../package.json' with { type: 'json' }
import { cloudConfigWatch } from './cloud-config/record.ts'
import type { LoadedImages } from './images/index.ts'
import { describeCrashes } from './machine/crashes.ts'
import { readExpiryWarnings } from './machine/expiry-warnings.ts'
import { type Facts, readFacts } from './machine/facts.ts'
import type { MachineFacts } from './machine/status.ts'
import type { SubsystemState } from './machine/subsystem-state.ts'
import type { AgentOptions } from './options.ts'
import { idleEngineState } from './pods/engine.ts'
import type { PressureMonitor } from './pods/pressure/monitor.ts'
import type { AgentEndpoint } from './server/server.ts'

export function createMachineFactsReader(
  { driver, address, renewal, serve, dockerSocket, dataDir }: AgentOptions,
  endpoint: AgentEndpoint | undefined,
  manager: SubsystemState,
  pressure: PressureMonitor,
  loadedImages: LoadedImages,
): () => Promise<MachineFacts> {
  const cloudConfig = cloudConfigWatch(dataDir)
  return async () => {
    const hasSystemd = driver.kind === 'system' || driver.kind === 'user'
    const facts = await readFacts({ hasSystemd, address })
    manager.hostAddress = addressOf(facts)
    return {
      facts,
      agentVersion: packageFile.version,
      agentFeatures: AGENT_FEATURES,
      driver: driver.kind,
      driverError: manager.driverError,
      network: manager.network,
      dns: manager.dns,
      serverOutage: manager.serverOutage,
      ingress: manager.ingress,
      pressure: pressure.conditions(),
      warnings: [
        pressure.diskWarning() ?? [],
        describeCrashes(manager.crashesMs ?? [], Date.now()) ?? [],
        readExpiryWarnings(renewal, serve?.tls),
      ].flat(),
      manifests: manager.manifests,
      failingLoops: manager.failingLoops,
      update: manager.update,
      listens: manager.listens,
      portConflicts: manager.portConflicts,
      loadedImages: loadedImages.heldIds(),
      cloudConfig: await cloudConfig(),
      docker: manager.docker.isUsed ? manager.docker : idleEngineState(dockerSocket),
      authorities: renewal?.authorities,
      endpoint: endpoint && { address: endpointAddress(endpoint, facts), port: endpoint.port },
    }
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

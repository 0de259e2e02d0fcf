/** Reports to the stand-in units when the agent's subsystems are ready. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Logger } from 'pino'
import { Machine } from '../../crds/machine/machine.ts'
import { createBackoff } from '../../lib/async/backoff.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { bracketed } from '../../lib/http/host.ts'
import { httpRequest } from '../../lib/http/request.ts'
import { aborted, sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { Address } from '../etcd-v2-forward/server-settings.ts'
import type { MachineNetwork } from '../network/index.ts'
import type { UnitDriver } from '../units/driver.ts'
import { installCompatUnits, READY_FILES, type Subsystem } from './generator.ts'

interface CompatUnitOptions {
  readonly client: ApiReader
  readonly name: string
  readonly driver: Pick<UnitDriver, 'kind'>
  readonly etcdV2?: { readonly listen: readonly Address[] }
  /** A temporary agent leaves the host's /etc unchanged. */
  readonly isTemporary?: boolean
  readonly log: Logger
}

type Network = Pick<MachineNetwork, 'localRange' | 'isDockerSettled' | 'subscribe'>

const PROBE_TIMEOUT_MS = 5_000
const PROBE_RETRY = { firstMs: 250, maxMs: 2_000 }

/** Resolves once units can depend on the stand-ins. A failure to install them is only logged. */
export async function openCompatUnits(options: CompatUnitOptions, network: Network): Promise<Runnable[]> {
  if (options.driver.kind !== 'system' || options.isTemporary) return []
  await installCompatUnits().catch((error) =>
    options.log.warn({ err: error }, 'cannot install the stand-ins for etcd, fleet and flanneld'),
  )
  return [{ name: 'stand-ins', start: (signal) => reportReadiness(options, network, signal) }]
}

async function reportReadiness(options: CompatUnitOptions, network: Network, signal: AbortSignal): Promise<void> {
  const { client, name, etcdV2, log } = options
  const mark = (subsystem: Subsystem, isReady: boolean): void => {
    try {
      mkdirSync(dirname(READY_FILES[subsystem]), { recursive: true })
      if (isReady) writeFileSync(READY_FILES[subsystem], '')
      else rmSync(READY_FILES[subsystem], { force: true })
    } catch (error) {
      log.warn({ err: error, subsystem }, 'cannot report readiness to the stand-in units')
    }
  }
  const markOnce = async (subsystem: Subsystem, probe: (deadline: AbortSignal) => Promise<boolean>): Promise<void> => {
    mark(subsystem, false)
    const backoff = createBackoff(PROBE_RETRY)
    while (!(await withDeadline(signal, PROBE_TIMEOUT_MS, probe).catch(() => false)))
      if (!(await sleep(systemClock, backoff.nextMs(), signal))) return
    mark(subsystem, true)
  }
  const markNetwork = (): void => mark('network', network.localRange() !== undefined && network.isDockerSettled())
  markNetwork()
  const unsubscribe = network.subscribe(markNetwork)
  const listener = etcdV2?.listen[0]
  await Promise.all([
    listener && markOnce('etcd', (deadline) => isEtcdHealthy(listener, deadline)),
    markOnce('fleet', async (deadline) => {
      const machine = await client.get(Machine, name, { signal: deadline })
      return isMachineReady(machine)
    }),
    aborted(signal),
  ])
  unsubscribe()
  for (const subsystem of ['etcd', 'fleet', 'network'] as const) mark(subsystem, false)
}

/** Takes the same path as a client: through the local listener to a server and its store. */
async function isEtcdHealthy({ host, port }: Address, signal: AbortSignal): Promise<boolean> {
  const options = { timeoutMs: PROBE_TIMEOUT_MS, connection: { agent: false }, signal }
  return await httpRequest(`http://${bracketed(host)}:${port}/health`, options, ({ status }) => status === 200)
}

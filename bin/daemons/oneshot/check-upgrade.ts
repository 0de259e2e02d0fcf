/** `flotilla __check-upgrade`, which upgrade-host.sh runs on a host that it has just upgraded. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CONTROLLERS_LEASE, MACHINE_LEASES } from '../../../crds/group.ts'
import { LEASES, MACHINES } from '../../../lib/client/resources.ts'
import { parseServerUrl } from '../../../lib/client/server-addresses.ts'
import { CONTROL_PLANE } from '../../../lib/domain/diagnosis/report.ts'
import { assess } from '../../../lib/domain/operations/client/diagnosis.ts'
import { callRoute, type Route, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { listWorkloads } from '../../../lib/domain/upgrade/checks.ts'
import { readTextIfExists } from '../../../lib/os/files.ts'
import { CONFIG_DIR, DATA_DIR, savedSetting } from '../../../lib/os/installation.ts'
import { configureTimeouts, scaledTimeout } from '../../../lib/time/timeouts.ts'
import { type FleetQueries, readCheckSettings, waitUntilHealthy } from '../../../node-agent/update/health-check.ts'
import { openApi, openPinnedApi } from '../../cli/client/api.ts'
import type { CommandContext, Session } from '../../cli/client/session.ts'
import { configuredLeaseMs, LEASE_SETTING } from '../flags.ts'

type Reader = Pick<Session, 'api' | 'signal'>

const READINESS: Route<unknown> = { method: 'GET', path: '/readyz' }
/** Shorter than the limit of a gate, because a canceled request does not cause a failover. */
const PING_TIMEOUT_MS = 8_000

/** Prints `healthy` once all checks have passed for the soak time. Rejects with a failure that outlasts its timeout. */
export async function checkUpgrade(directory: string, { signal, print }: CommandContext): Promise<void> {
  const settings = await readCheckSettings(directory)
  configureTimeouts(await readHostLeaseMs(settings.isServer))
  const api = settings.isServer ? await openLocalServer() : openApi({ kubeconfig: join(CONFIG_DIR, 'kubeconfig') }, {})
  const fleet = createFleetQueries({ api, signal }, settings.machine)
  if (!(await waitUntilHealthy(settings, fleet, signal))) return
  await print('healthy')
  await api.close()
}

/** The service that runs this command does not have the settings of the host's daemons. */
async function readHostLeaseMs(isServer: boolean): Promise<number> {
  const saved = await readTextIfExists(join(CONFIG_DIR, isServer ? 'server.env' : 'agent.env'))
  const lease = savedSetting(saved ?? '', LEASE_SETTING)
  return configuredLeaseMs({}, { [LEASE_SETTING]: lease })
}

function createFleetQueries(reader: Reader, machineName: string | undefined): FleetQueries {
  const { api, signal } = reader
  return {
    getMachine: (name) => readObject(api, MACHINES, name, { signal }),
    getLease: (name) => readObject(api, LEASES, name, { namespace: MACHINE_LEASES, signal }),
    listWorkloads: () => listWorkloads(api, machineName, signal),
    pingServer: async (deadline) =>
      void (await callRoute(api, READINESS, { signal: deadline, timeoutMs: scaledTimeout(PING_TIMEOUT_MS) })),
    findLeaderProblem: async () => {
      try {
        const [leader] = await assess(reader, [{ kind: CONTROL_PLANE, name: 'leader' }])
        if (leader?.cause) return leader.cause.message
        // The diagnosis tolerates an election, but the new controllers may never win it.
        const { spec } = await readObject(api, LEASES, CONTROLLERS_LEASE, { namespace: 'default', signal })
        return spec?.holderIdentity ? undefined : 'the controllers have not elected a leader'
      } catch (error) {
        return String(error)
      }
    },
  }
}

/** The kubeconfig may name a load balancer, where another server would answer. */
async function openLocalServer(): Promise<Reader['api']> {
  const { api } = JSON.parse(await readFile(join(DATA_DIR, 'endpoints.json'), 'utf8'))
  return openPinnedApi({ kubeconfig: join(DATA_DIR, 'kubeconfig') }, {}, [parseServerUrl(api)])
}

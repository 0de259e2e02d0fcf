/** `flotilla __check-upgrade`, which upgrade-host.sh runs on a host that it has just upgraded. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Machine } from '../../../crds/index.ts'
import { CONTROL_PLANE } from '../../../lib/diagnosis/report.ts'
import { CONFIG_DIR, DATA_DIR } from '../../../lib/os/installation.ts'
import { type FleetQueries, readCheckSettings, waitUntilHealthy } from '../../../node-agent/update/health-check.ts'
import { openApi } from '../../cli/client/api.ts'
import { assess } from '../../cli/client/diagnosis.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { list, listWorkloads, type Reader } from '../../cli/upgrade/workloads.ts'

/** Prints `healthy` once all checks have passed for the soak time. Rejects with a failure that outlasts its timeout. */
export async function checkUpgrade(directory: string, { signal, print }: CommandContext): Promise<void> {
  const settings = await readCheckSettings(directory)
  const api = settings.isServer ? await openLocalServer() : openApi({ kubeconfig: join(CONFIG_DIR, 'kubeconfig') }, {})
  const fleet = createFleetQueries({ api, signal }, settings.machine)
  if (!(await waitUntilHealthy(settings, fleet, signal))) return
  await print('healthy')
  await api.close()
}

function createFleetQueries(reader: Reader, machineName: string | undefined): FleetQueries {
  return {
    getMachine: async () => {
      const [machine] = await list(reader, Machine, `metadata.name=${machineName}`)
      return machine
    },
    listWorkloads: () => listWorkloads(reader, machineName),
    pingServer: async (signal) => {
      await text(await reader.api.stream('/readyz', { silenceMs: 0, signal }))
    },
    findLeaderProblem: async () => {
      try {
        const [leader] = await assess(reader, [{ kind: CONTROL_PLANE, name: 'leader' }])
        return leader?.cause?.message
      } catch (error) {
        return String(error)
      }
    },
  }
}

/** The kubeconfig may name a load balancer, where another server would answer. */
async function openLocalServer(): Promise<Reader['api']> {
  const { hostname, port } = new URL(JSON.parse(await readFile(join(DATA_DIR, 'endpoints.json'), 'utf8')).api)
  const address = { host: hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(port || 443), serverName: 'flotilla' }
  return openApi({ kubeconfig: join(DATA_DIR, 'kubeconfig') }, {}, [address])
}

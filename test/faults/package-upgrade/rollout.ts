/** Observes the Upgrade of a fleet of installed hosts, and disturbs its controllers. */
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease } from '../../../crds/index.ts'
import {
  currentStatus,
  type HostPhase,
  UPGRADE_NAME,
  Upgrade,
  type UpgradeStatus,
} from '../../../crds/upgrade/upgrade.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { until } from '../../support/until.ts'
import type { UpgradeHosts } from './hosts.ts'

export const ROLLOUT_TIMEOUT_MS = 120_000

export function connectAdmin(hosts: UpgradeHosts, servers: readonly [string, ...string[]]): ApiClient {
  const addresses = servers.map((name) => ({ host: hosts.machine(name).address, port: 6443, serverName: 'flotilla' }))
  const kubeconfigPath = hosts.path(servers[0], '/var/lib/flotilla/kubeconfig')
  return connect({ kubeconfigPath, servers: createServerList(addresses), timeoutMs: 30_000 })
}

/** Returns as soon as the upgrade has halted, so that the caller's assertion shows why. */
export function waitForStatus(
  admin: ApiClient,
  what: string,
  matches: (status: UpgradeStatus) => unknown,
): Promise<UpgradeStatus> {
  const check = async (): Promise<UpgradeStatus> => {
    const status = currentStatus(await admin.get(Upgrade, UPGRADE_NAME))
    if (status && (matches(status) || status.phase === 'Halted')) return status
    throw new Error(JSON.stringify(status))
  }
  return until(check, { what, timeoutMs: ROLLOUT_TIMEOUT_MS })
}

export function listHostsIn({ hosts }: UpgradeStatus, wanted: HostPhase): string[] {
  return hosts.filter(({ phase }) => phase === wanted).map(({ name }) => name)
}

/** Sends SIGKILL to the leader at each new state of the rollout, until it ends. Returns those states. */
export async function killLeaderAtEachStep(hosts: UpgradeHosts, admin: ApiClient): Promise<string[]> {
  const steps: string[] = []
  const describe = (status: UpgradeStatus): string => `${status.message} (${status.hosts.map(({ phase }) => phase)})`
  for (;;) {
    const status = await waitForStatus(admin, 'the next step', (latest) => !steps.includes(describe(latest)))
    if (status.phase !== 'RollingOut') return steps
    steps.push(describe(status))
    await until(() => killLeader(hosts, admin), { what: 'a leader to kill', timeoutMs: ROLLOUT_TIMEOUT_MS })
  }
}

async function killLeader(hosts: UpgradeHosts, admin: ApiClient): Promise<boolean> {
  const { spec } = await admin.get(Lease, CONTROLLERS_LEASE, { namespace: 'default' })
  const [, host, pid] = /^(.+)-(\d+)$/.exec(spec?.holderIdentity ?? '') ?? []
  if (host === undefined) return false
  await hosts.on(host, `kill -KILL ${pid}`)
  // Spares the successor the wait for the lease to expire.
  const body = { spec: { holderIdentity: '' } }
  await admin.patch(Lease, CONTROLLERS_LEASE, { namespace: 'default', type: 'merge', body })
  return true
}

/** Removes the pod network's kernel state, and nothing else. */

import { DEFAULT_SERVICE_RANGE } from '../../crds/subnet/service-range.ts'
import { removeDnsAddress } from '../dns/address.ts'
import { createCheckpoint } from '../last-known.ts'
import { removeBridge } from '../pods/network/links.ts'
import { daemonFile } from './docker/daemon.ts'
import { DAEMON_FILE } from './docker/settings.ts'
import { syncAcceptRules, syncIpv6Rules } from './firewall.ts'
import { syncFirewalld } from './firewalld.ts'
import { apply, observe } from './kernel.ts'
import { allowLoopback } from './kernel-settings.ts'
import { NO_MESH } from './mesh.ts'
import { LOST_TABLE, POLICIES_TABLE } from './names.ts'
import { plan } from './plan.ts'
import { serviceRangeCheckpoint } from './service-range.ts'
import { removeSubnetEnv } from './subnet-env.ts'
import { createTable, removeTable, type Table } from './table.ts'
import { removeKeys } from './wireguard/key.ts'

/** The agent's checkpoint of Subnets. */
export const SUBNETS_FILE = 'subnets'

export async function tearDownNetwork(table: Table, dnsAddress: string, dataDir: string): Promise<void> {
  await allowLoopback(false)
  await apply(plan(NO_MESH, await observe('lo')))
  await removeBridge()
  await table.syncRules(undefined)
  await removeTable(POLICIES_TABLE)
  await removeTable(LOST_TABLE)
  await syncAcceptRules(NO_MESH)
  await syncIpv6Rules(undefined)
  await syncFirewalld([]).catch(() => undefined) // firewalld forgets the sources at its next reload anyway
  await removeSubnetEnv()
  await removeKeys(dataDir)
  await removeDnsAddress(dnsAddress)
}

/** For a machine whose agent has stopped. Returns false if it was not in a pod network. */
export async function leaveNetwork(dataDir: string, print?: (text: string) => Promise<void>): Promise<boolean> {
  const checkpoint = createCheckpoint(dataDir, SUBNETS_FILE, () => 0)
  if ((await checkpoint.read()) === undefined) return false
  const { dnsAddress } = (await serviceRangeCheckpoint(dataDir).read()) ?? DEFAULT_SERVICE_RANGE
  await tearDownNetwork(createTable(), dnsAddress, dataDir)
  await checkpoint.remove()
  if (await daemonFile(dataDir).restore())
    await print?.(
      `${DAEMON_FILE}: restored; run "systemctl restart docker", or containers have no DNS and no outside access`,
    )
  return true
}

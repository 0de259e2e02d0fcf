/** The site of the failover test: orders in the manual's replicated PostgreSQL, behind a name that the fleet maintains. */
import type { ConfigMap, Pod } from '../../../crds/kubernetes/index.ts'
import { NAMESPACE } from '../../faults/failover/site/setup.ts'
import { SHOP } from './applications.ts'
import type { Evidence } from './evidence.ts'
import { type Operator, patienceMs } from './operator.ts'

/** Enough to reach every replica through every proxy. Each replica fails one order after it has lost its connection. */
const STEADY_ORDERS = 12

export function findPrimaryHost(operator: Operator): Promise<string> {
  return operator.persist(async () => {
    const { items } = await operator.query<{ items: Pod[] }>(`flotilla get pods -n ${NAMESPACE} -l role=master`)
    if (items.length !== 1) throw new Error(`the database has ${items.length} primaries`)
    return items[0]?.spec.nodeName ?? ''
  })
}

/** Patroni names the member in an annotation. */
export function findSynchronousStandbyHost(operator: Operator): Promise<string> {
  return operator.persist(async () => {
    const { metadata } = await operator.query<ConfigMap>(`flotilla get configmap pg-sync -n ${NAMESPACE}`)
    const name = metadata.annotations?.sync_standby
    if (!name) throw new Error('the database has no synchronous standby')
    return (await operator.query<Pod>(`flotilla get pod ${name} -n ${NAMESPACE}`)).spec.nodeName ?? ''
  })
}

/** The error of the last of the latest orders that has failed. */
export function findOrderError({ requests }: Evidence): string | undefined {
  const latest = requests.filter(({ application }) => application === SHOP).slice(-STEADY_ORDERS)
  return latest.findLast(({ error }) => error !== undefined)?.error
}

/** While the primary's host is off, the name must drop it, and another member must serve all rows. */
export async function expectFailover(observer: Operator, host: string): Promise<void> {
  const { clients, evidence } = observer.run
  const cause = { text: 'power-off-primary' }
  const firstLaterRow = clients.nextRow(SHOP)
  const readRecord = async (): Promise<string> =>
    (await clients.resolveShop()).includes(host) ? 'published' : 'withdrawn'
  const readOrders = (): string =>
    findOrderError(evidence) ?? (clients.nextRow(SHOP) > firstLaterRow + STEADY_ORDERS ? 'acknowledged' : 'waiting')
  await observer.expect(cause, `the address of ${host}`, 'withdrawn', readRecord, patienceMs())
  await observer.expect(cause, `the orders without ${host}`, 'acknowledged', readOrders, patienceMs())
  evidence.readings.push(await observer.persist(() => clients.readRows(SHOP)))
}

/** Measures lists, as objects and as Tables, compared with kube-apiserver and with etcd range requests. */
import { hostOf } from './flotilla/units.ts'
import { atLeast, type Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'
import { burst, type Contender, takeTurns } from './load/compare.ts'
import { CONFIG_MAPS, createConfigMap } from './load/config-maps.ts'
import type { Target } from './load/connection.ts'
import { requestText } from './load/template.ts'
import { type Api, startApis } from './peers/apis.ts'
import { putV3, rangeV3, startPeerEtcd } from './peers/etcd.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const OBJECTS = 10_000
/** kubectl's page size. */
const PAGE = 500
const OBJECT_BYTES = 1024
const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io'
const BARS = { 'kube-apiserver': { rate: atLeast(3) } }

export const list: Benchmark = {
  name: 'list',
  asks: `throughput of one client listing ${OBJECTS} objects or a page of ${PAGE}, as objects and as a Table`,
  async run(settings) {
    await using apis = await startApis()
    await using etcd = await startPeerEtcd()
    for (const { who, target } of apis.all)
      await burst({ who, target, request: createConfigMap(target, OBJECT_BYTES) }, OBJECTS)
    await burst({ who: 'etcd v3', target: etcd.target, request: putV3(etcd.target, OBJECT_BYTES) }, OBJECTS)
    const listings = listingsOf(apis.all, etcd.target)
    const figures = await rounds(settings.quick ? 1 : 3, settings.quick ? 0 : 1, async (collect) => {
      for (const { what, contenders, bars } of listings)
        await takeTurns(collect, contenders, { what, connections: 1, firstNumber: 0, ...(bars && { bars }) }, settings)
    })
    return {
      figures,
      notes: ['etcd answers without TLS, with its values as base64 in JSON', ...withoutKubeApiserver()],
    }
  },
}

interface Listing {
  readonly what: string
  readonly contenders: readonly Contender[]
  readonly bars?: typeof BARS
}

function listingsOf(apis: readonly Api[], etcd: Target): Listing[] {
  const buildRequests = (path: string, accept?: string) =>
    apis.map(({ who, target }) => {
      const request = requestText({ method: 'GET', path, host: hostOf(target), ...(accept && { accept }) })
      return { who, target, request }
    })
  const range = (limit?: number) => ({ who: 'etcd v3', target: etcd, request: rangeV3(etcd, limit) })
  const page = `${CONFIG_MAPS}?limit=${PAGE}`
  return [
    { what: `lists of ${OBJECTS}`, contenders: [...buildRequests(CONFIG_MAPS), range()], bars: BARS },
    { what: `Tables of ${OBJECTS}`, contenders: buildRequests(CONFIG_MAPS, TABLE) },
    { what: `lists of ${PAGE}`, contenders: [...buildRequests(page), range(PAGE)] },
    { what: `Tables of ${PAGE}`, contenders: buildRequests(page, TABLE) },
  ]
}

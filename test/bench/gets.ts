/** Measures reads of single objects, compared with kube-apiserver and with etcd's linearizable reads. */
import { atLeast, type Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'
import { AUTHENTICATION_NOTE, METHODS, withLessFavorable, withMethod } from './load/authentication.ts'
import { burst, type Contender, takeTurns } from './load/compare.ts'
import { createConfigMap, getConfigMap } from './load/config-maps.ts'
import { startApis } from './peers/apis.ts'
import { getV3, putV3, startEtcd } from './peers/etcd.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const CONNECTIONS = [1, 32, 256]
const OBJECTS = 1_000
const OBJECT_BYTES = 1024
const BARS = { 'kube-apiserver': { rate: atLeast(3) } }

export const gets: Benchmark = {
  name: 'gets',
  asks: `throughput of single reads of ${OBJECT_BYTES}-byte objects`,
  async run(settings) {
    await using apis = await startApis()
    await using etcd = await startEtcd()
    for (const { who, target } of apis.all)
      await burst({ who, target, request: createConfigMap(target, OBJECT_BYTES) }, OBJECTS)
    await burst({ who: 'etcd v3', target: etcd.target, request: putV3(etcd.target, OBJECT_BYTES) }, OBJECTS)
    const bare: Contender = { who: 'etcd v3', target: etcd.target, request: getV3(etcd.target) }
    const figures = await rounds(settings.quick ? 1 : 3, settings.quick ? 0 : 1, async (collect) => {
      for (const method of METHODS) {
        const contenders = apis.all
          .map(({ who, targets: { [method]: target } }) => ({ who, target, request: getConfigMap(target) }))
          .concat(method === 'certificate' ? bare : [])
        for (const connections of CONNECTIONS) {
          const load = { what: withMethod('gets', method), connections, firstNumber: 0, ring: OBJECTS, bars: BARS }
          await takeTurns(collect, contenders, load, settings)
        }
      }
    })
    return {
      figures: withLessFavorable(figures),
      notes: [AUTHENTICATION_NOTE, 'etcd without TLS, by its JSON gateway', ...withoutKubeApiserver()],
    }
  },
}

/** Measures reads of single objects, compared with kube-apiserver. */
import { atLeast, type Benchmark } from './harness/figure.ts'
import { collector, rounds } from './harness/rounds.ts'
import {
  AUTHENTICATION_NOTE,
  METHODS,
  type Method,
  methodsInRound,
  withLessFavorable,
  withMethod,
} from './load/authentication.ts'
import { burst, takeTurns } from './load/compare.ts'
import { createConfigMap, getConfigMap } from './load/config-maps.ts'
import { startApis } from './peers/apis.ts'
import { withoutKubeApiserver } from './peers/kube-apiserver.ts'

const CONNECTIONS = [1, 32, 256]
const OBJECTS = 1_000
const OBJECT_BYTES = 1024
const WARM_UP = { connections: 32, firstNumber: 0, ring: OBJECTS }
const TIMES = { warmupMs: 200, durationMs: 1_200 }
const BARS = { 'kube-apiserver': { rate: atLeast(3) } }

export const gets: Benchmark = {
  name: 'gets',
  asks: `throughput of single reads of ${OBJECT_BYTES}-byte objects`,
  async run(settings) {
    await using apis = await startApis()
    for (const { who, target } of apis.all)
      await burst({ who, target, request: createConfigMap(target, OBJECT_BYTES) }, OBJECTS)
    const contendersOf = (method: Method) =>
      apis.all.map(({ who, targets: { [method]: target } }) => ({ who, target, request: getConfigMap(target) }))
    for (const method of METHODS)
      await takeTurns(collector(), contendersOf(method), { ...WARM_UP, what: 'warm-up', times: TIMES }, settings)
    const figures = await rounds(settings.quick ? 1 : 3, 0, async (collect, round) => {
      for (const connections of CONNECTIONS)
        for (const method of methodsInRound(round)) {
          const load = { connections, firstNumber: 0, ring: OBJECTS, bars: BARS, times: TIMES }
          await takeTurns(collect, contendersOf(method), { ...load, what: withMethod('gets', method) }, settings)
        }
    })
    return {
      figures: withLessFavorable(figures),
      notes: [AUTHENTICATION_NOTE, ...withoutKubeApiserver()],
    }
  },
}

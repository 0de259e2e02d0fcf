/** Measures the CPU cost and propagation delay of an endpoint change among many Services, and connection overhead. */
import { resolve } from 'node:path'
import { NAMESPACE_REQUIREMENTS, runInOwnNamespaces } from '../support/lab/own-namespaces.ts'
import { requirement } from '../support/requirements.ts'
import { atLeast, atMost, type Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'
import { median, percentile } from './harness/statistics.ts'
import type { Taken } from './services/many-services.ts'

const MANY_SERVICES = resolve(import.meta.dirname, 'services/many-services.ts')
const SERVICES = 1_000
const TIMEOUT_MS = 300_000

export const services: Benchmark = {
  name: 'services',
  asks: `cost of one endpoint change among ${SERVICES} Services with ten endpoints each, and connection overhead`,
  lacking: () => [...NAMESPACE_REQUIREMENTS, 'nftables' as const].map(requirement).find((lack) => lack !== undefined),
  async run({ quick }) {
    const figures = await rounds(quick ? 1 : 3, 0, async (collect) => {
      const settings = quick ? [100, 3, 1, 200] : [SERVICES, 20, 9, 500]
      const { code, stdout, stderr } = await runInOwnNamespaces(MANY_SERVICES, settings.map(String), TIMEOUT_MS)
      if (code !== 0) throw new Error(`many Services: ${stderr}`)
      const { processorMs, reachMs, namesMs, connections } = JSON.parse(stdout) as Taken
      const [direct, service] = [connections.map((each) => each.direct), connections.map((each) => each.service)]
      collect.add('agent', "one endpoint's change, CPU time on a machine", 'ms', processorMs, atMost(100))
      collect.add('agent', "one endpoint's change is on all machines", 'ms', median(reachMs), atMost(500))
      collect.add('names', "a Service's name is resolved, p50", 'ms', percentile(namesMs, 50))
      collect.add('names', 'the same, p99', 'ms', percentile(namesMs, 99), atMost(1))
      collect.add('Flotilla', 'connections a second to a Service', '/s', median(service))
      collect.add('no Service', 'connections a second to its endpoint', '/s', median(direct))
      const share = median(connections.map((each) => each.service / each.direct))
      collect.add('Flotilla', 'share of the connections a second without a Service', '×', share, atLeast(0.9))
    })
    return { figures }
  },
}

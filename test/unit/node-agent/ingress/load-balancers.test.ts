import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildConditions, plan } from '../../../../controllers/load-balancer/plan.ts'
import { PORT_CLAIMS } from '../../../../crds/keys/network.ts'
import type { Service } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { INGRESS_READY } from '../../../../lib/domain/ingress/class.ts'
import type { IngressPlan } from '../../../../lib/domain/ingress/plan.ts'
import { requireNoLoadBalancer } from '../../../../node-agent/ingress/load-balancers.ts'

const test = suite('a LoadBalancer on port 80 that is older than every Ingress')

/** Enough ports for the Service's condition to be abbreviated. */
const PORTS = [21, 22, 23, 25, 80].map((port) => ({ port, protocol: 'TCP' }))
const VERDICT = { state: 'Served', ingress: { metadata: { creationTimestamp: '2026-02-01T00:00:00Z' } } }
const INGRESSES = { verdicts: new Map([['default/site', VERDICT]]) } as unknown as IngressPlan

function buildMachine(holder?: 'proxy' | 'program'): Machine {
  const conditions = ['Ready', ...(holder === 'proxy' ? [INGRESS_READY] : [])].map((type) => ({ type, status: 'True' }))
  const portConflicts = holder ? PORTS.map((port) => ({ ...port, service: 'shop/web', holder: 'Process' })) : []
  const addresses = [{ type: 'InternalIP', address: '192.0.2.1' }]
  return { metadata: { name: 'm1' }, spec: {}, status: { conditions, portConflicts, addresses } } as unknown as Machine
}

/** Returns the Service with the status that the controller computes from `machine`. */
function buildService(machine: Machine, privileged: readonly string[] = []): Service {
  const annotations = { [PORT_CLAIMS]: JSON.stringify({ privileged }) }
  const metadata = { name: 'web', namespace: 'shop', creationTimestamp: '2026-01-01T00:00:00Z', annotations }
  const spec = { type: 'LoadBalancer', ports: PORTS } as Service['spec']
  const service: Service = { apiVersion: 'v1', kind: 'Service', metadata, spec }
  const conditions = plan([service], [machine]).flatMap((update) => buildConditions(update, new Date()))
  return { ...service, status: { conditions } }
}

function startProxy(service: Service, machine = buildMachine()): () => void {
  return () => requireNoLoadBalancer([service], INGRESSES, machine)
}

test('a holder keeps the port, even if a program has it on another machine', () => {
  assert.throws(startProxy(buildService(buildMachine())), /port 80 is in use/)
  assert.throws(startProxy(buildService(buildMachine('program'))), /port 80 is in use/)
})

test('a waiting Service does not keep a stopped proxy from restarting', () => {
  const machine = buildMachine('program')
  assert.not.throws(startProxy(buildService(machine), machine))
})

test("a waiting Service wins on a new machine only if it is an administrator's", () => {
  assert.not.throws(startProxy(buildService(buildMachine('proxy'))))
  assert.throws(startProxy(buildService(buildMachine('proxy'), ['80/TCP'])), /port 80 is in use/)
})

test.run()

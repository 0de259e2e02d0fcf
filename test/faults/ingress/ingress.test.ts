// deadline: 900 s
/** The built-in Ingress on three machines with systemd, Docker and HAProxy. */
import * as assert from 'uvu/assert'
import { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { pathTo, ruleOf } from '../../support/ingress/objects.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import type { LabFleet } from '../../support/lab/lab-fleet.ts'
import { isReady } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { backendScenarios } from './backends.ts'
import { certificateScenarios } from './certificates.ts'
import { failuresDuring, IN_DEFAULT, type IngressFleet, SLOW, startIngressFleet, untilAnswered } from './fleet.ts'

const test = suiteOf('Ingress on three machines', {
  needs: [...FAULT_REQUIREMENTS, 'docker', 'kubectl', 'haproxy', 'pebble'],
})
let lab: LabFleet
let fleet: IngressFleet
let faults: LabFaults

test.before(async () => {
  fleet = await startIngressFleet((started) => {
    lab = started
  })
  faults = labFaults(lab.product)
})
test.after(async () => {
  await faults?.restore()
  await lab?.[Symbol.asyncDispose]()
  if (lab) removeTree(lab.product.dataDir)
})

function untilPods(what: string, isWanted: (pod: Pod) => boolean): Promise<unknown> {
  const isSettled = async () => {
    const { items } = await lab.product.admin.list(Pod, { ...IN_DEFAULT, labelSelector: 'app=pods' })
    return items.length === 3 && items.every((pod) => isReady(pod) && isWanted(pod))
  }
  return until(isSettled, { what, ...SLOW })
}

const proxyPid = (machine: string) => faults.inside(machine, 'systemctl show -P MainPID flotilla-ingress')

certificateScenarios(test, () => fleet)
backendScenarios(test, () => fleet)

test('a rolling update loses no request', async () => {
  await untilPods('three pods', () => true)
  const update = async () => {
    const body = { spec: { template: fleet.template('v2') } }
    await lab.product.admin.patch(Deployment, 'pods', { ...IN_DEFAULT, type: 'merge', body })
    await untilPods('the new release', ({ spec }) => spec.containers[0]?.command?.includes('v2') === true)
    await untilAnswered(fleet.addresses, 'http://pods.example/', 'v2')
  }
  assert.equal(await failuresDuring(fleet, update), [])
})

test('a drain loses no request', async () => {
  await untilPods('three pods', () => true)
  const { items } = await lab.product.admin.list(Pod, { ...IN_DEFAULT, labelSelector: 'app=pods' })
  // The unit, which holds the WebSockets, is on m1.
  const machine = items.map(({ spec }) => spec.nodeName).find((name) => name !== 'm1') ?? ''
  const drain = async () => {
    await lab.kubectl('drain', machine, '--force')
    await untilPods(`no pod on ${machine}`, ({ spec }) => spec.nodeName !== machine)
  }
  assert.equal(await failuresDuring(fleet, drain), [])
  await lab.kubectl('uncordon', machine)
})

test('50 route changes lose no request and cut no WebSocket', async () => {
  const change = async () => {
    for (let at = 0; at < 50; at++) {
      const name = `route-${at}`
      const spec = { rules: [ruleOf(`${name}.example`, pathTo('unit'))] }
      await lab.product.admin.create(Ingress, { metadata: { name }, spec }, IN_DEFAULT)
      await untilAnswered(fleet.addresses, `http://${name}.example/`, 'unit')
    }
  }
  assert.equal(await failuresDuring(fleet, change), [])
})

test('traffic continues while an agent restarts and the control plane is down', async () => {
  const before = await proxyPid('m2')
  const agentPid = () => faults.inside('m2', 'systemctl show -P MainPID flotilla-agent')
  const outage = async () => {
    const killed = await agentPid()
    faults.pauseControlPlane()
    await faults.killAgent('m2')
    await until(async () => ![killed, '0'].includes(await agentPid()), { what: 'the next agent', ...SLOW })
    faults.resumeControlPlane()
    const spec = { rules: [ruleOf('later.example', pathTo('unit'))] }
    await lab.product.admin.create(Ingress, { metadata: { name: 'later' }, spec }, IN_DEFAULT)
    await untilAnswered(fleet.addresses, 'http://later.example/', 'unit')
  }
  assert.equal(await failuresDuring(fleet, outage), [])
  assert.is(await proxyPid('m2'), before)
})

test('a machine without HAProxy is reported on the Ingress, and serves again once it is installed', async () => {
  await faults.inside(
    'm3',
    'mkdir /run/sbin; find /usr/sbin/* -size -1000k ! -name haproxy -exec cp -at /run/sbin {} +',
  )
  await faults.inside('m3', 'mount --bind /run/sbin /usr/sbin; systemctl stop flotilla-ingress')
  const describe = () => lab.kubectl('describe', 'ingress', 'pods')
  await until(async () => /HAProxyMissing.*on m3/.test(await describe()), { what: 'the Event', ...SLOW })
  await faults.inside('m3', 'umount -l /usr/sbin; rm -r /run/sbin')
  await untilAnswered(fleet.addresses, 'http://unit.example/', 'unit')
})

test.run()

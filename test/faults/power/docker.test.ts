// deadline: 900 s
/** Pods on installed hosts whose Docker has a broken container, hangs, or does not start after a power cut. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { isReady } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('a broken Docker on installed hosts', { needs: NEEDS })
const NAMESPACE = { namespace: 'default' }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
})

const getPod = (name: string): Promise<Pod> => fleet.admin.get(Pod, name, NAMESPACE)
const restartsOf = ({ status }: Pod): number | undefined => status?.containerStatuses?.[0]?.restartCount

async function waitFor(what: string, check: () => Promise<unknown>): Promise<void> {
  await until(check, { what, timeoutMs: 180_000 })
}

async function createPod(name: string, nodeName: string, more: object = {}): Promise<void> {
  const containers = [{ name: 'c', image: IMAGE, command: ['/bin/sleep', '86400'], ...more }]
  const spec = { nodeName, terminationGracePeriodSeconds: 1, containers }
  await fleet.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec })
}

async function startPod(name: string, nodeName: string, more: object = {}): Promise<void> {
  await createPod(name, nodeName, more)
  await waitFor(`${name} is ready`, async () => isReady(await getPod(name)))
}

function waitForDocker(host: string, message: string): Promise<void> {
  return waitFor(`${host} reports "${message}"`, async () => {
    const { status } = await fleet.admin.get(Machine, host)
    return status?.conditions?.find(({ type }) => type === 'DockerReady')?.message?.includes(message)
  })
}

test('a machine without pods reports a dead Docker, and accepts pods again after it has started', async () => {
  const acceptsPods = async () => (await fleet.admin.get(Machine, 'host3')).status?.allocatable?.pods !== undefined
  await fleet.on('host3', 'systemctl stop docker.socket docker.service')
  try {
    await waitForDocker('host3', 'journalctl -u docker')
    assert.not(await acceptsPods())
  } finally {
    await fleet.on('host3', 'systemctl start docker.socket docker.service')
  }
  await waitFor('host3 accepts pods', acceptsPods)
})

test('a container that Docker cannot inspect stops only its own pod, which can be deleted', async () => {
  await startPod('other', 'host2')
  await fleet.on('host2', 'tar -C /etc -c machine-id | docker import - power/broken:1')
  const layer = await fleet.on('host2', 'docker image inspect -f "{{.GraphDriver.Data.UpperDir}}" power/broken:1')
  await fleet.on('host2', `: >${layer}/../link`)
  await createPod('broken', 'host2', { image: 'power/broken:1' })
  await waitFor('the pod says why it fails', async () => {
    const { state } = (await getPod('broken')).status?.containerStatuses?.[0] ?? {}
    return state?.waiting?.message ?? state?.terminated?.message
  })
  await fleet.on('host2', 'docker kill $(docker ps -qf name=flotilla_c_other)')
  await startPod('new', 'host2')
  await waitFor('the killed container restarts', async () => restartsOf(await getPod('other')) === 1)
  await fleet.kubectl('delete pod broken --timeout 120s')
})

for (const [service, message] of [
  ['docker', 'Docker does not answer'],
  ['containerd', 'cannot reach containerd'],
] as const)
  test(`a hung ${service} is reported, and exec probes do not disturb a running pod`, async () => {
    const probe = { exec: { command: ['/bin/true'] }, periodSeconds: 5, timeoutSeconds: 5 }
    await startPod(service, 'host1', { readinessProbe: probe, livenessProbe: probe })
    const before = await getPod(service)
    await fleet.on('host1', `systemctl kill --kill-who=main --signal=STOP ${service}`)
    try {
      await waitForDocker('host1', message)
    } finally {
      await fleet.on('host1', `systemctl kill --kill-who=main --signal=CONT ${service}`)
    }
    await waitForDocker('host1', 'Docker is responding')
    assert.equal((await getPod(service)).status, before.status)
  })

test('if Docker does not start after a power cut, its pods are lost and can be deleted', async () => {
  await startPod('lost', 'host3')
  await fleet.on('host3', 'echo damaged >/etc/docker/daemon.json')
  await fleet.flush(['host3'])
  await fleet.cut(['host3'])
  await fleet.boot(['host3'])
  await waitFor('the pod is lost', async () => {
    const { status } = await getPod('lost')
    return status?.conditions?.some(({ reason }) => reason === 'ContainersLost')
  })
  await fleet.kubectl('delete pod lost --timeout 120s')
  await waitForDocker('host3', 'journalctl -u docker')
})

test.run()

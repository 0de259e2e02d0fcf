/** A tenant's backends that the proxies cannot reach: one in an isolated namespace, and one that listens on localhost. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Namespace, NetworkPolicy, Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { createUser, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { send } from '../../support/ingress/objects.ts'
import { buildHostMountedPod, findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { until } from '../../support/until.ts'
import { BACKEND, type IngressFleet, SLOW, untilAnswered } from './fleet.ts'

const IN_DB = { namespace: 'db' }

export function backendScenarios<T>(test: Test<T>, fleetOf: () => IngressFleet): void {
  let tenant: TestUser
  const run = (line: string, user: Pick<TestUser, 'kubeconfig'> = tenant) => runCommand(line.split(' '), user)
  const succeed = async (line: string, user?: Pick<TestUser, 'kubeconfig'>): Promise<string> => {
    const { code, stdout, stderr } = await run(line, user)
    assert.is(code, 0, `${line}: ${stdout}${stderr}`)
    return stdout + stderr
  }
  const untilProblem = (pattern: RegExp): Promise<true> => {
    const isReported = async (): Promise<true> => {
      const { code, stdout } = await run('status --check')
      return (code !== 0 && pattern.test(stdout)) || Promise.reject(new Error(stdout))
    }
    return until(isReported, { what: String(pattern), ...SLOW })
  }
  const listStatuses = (host: string): Promise<number[]> =>
    Promise.all(fleetOf().addresses.map(async (address) => (await send(address, `http://${host}/`)).status))

  test('expose admits only the proxies to an isolated pod, and only while it is exposed', async () => {
    const { lab } = fleetOf()
    tenant = await createIsolatedNamespace(fleetOf())
    for (const outcome of ['created', 'unchanged']) {
      const output = await succeed('expose deployment/page --host page.example --port 8080 --no-tls')
      assert.match(output, `ingress.networking.k8s.io/page ${outcome}`)
      assert.match(output, 'Served by the proxies on m1, m2, m3.')
      assert.equal(await listStatuses('page.example'), [200, 200, 200])
    }
    const wrongPort = await run('expose deployment/page --host page.example --port 9090 --no-tls --timeout 6s')
    assert.is(wrongPort.code, 1)
    assert.match(wrongPort.stderr, 'the changes were reverted')
    await untilAnswered(fleetOf().addresses, 'http://page.example/', 'page')
    const [pod] = (await lab.product.admin.list(Pod, { ...IN_DB, labelSelector: 'app=page' })).items
    const script = `fetch('http://${pod?.status?.podIP}:8080').then(() => 'open', ({ cause }) => cause.code).then(console.log)`
    const node = await findNodeBinary(lab)
    for (const { metadata } of (await lab.product.admin.list(Pod, { namespace: 'default' })).items)
      assert.is((await lab.kubectl('exec', metadata.name, '--', node, '-e', script)).trim(), 'ECONNREFUSED')

    await succeed('delete ingress/page')
    const isClosed = async () => (await lab.product.admin.list(NetworkPolicy, IN_DB)).items.length === 1
    await until(isClosed, { what: 'the end of the admission', ...SLOW })
  })

  test('an Ingress that a policy blocks is a problem without any request, and the next step repairs it', async () => {
    const { lab, addresses } = fleetOf()
    await lab.kubectl('create', 'ingress', 'manual', '-n', 'db', '--rule=manual.example/*=page:80')
    await untilProblem(/proxies on m2, m3 cannot connect to port 8080 of pod\/page-\S+ NetworkPolicy same-namespace/)
    assert.equal(await listStatuses('manual.example'), [200, 503, 503])
    const why = await succeed('why ingress/manual')
    const [, step = ''] = /admit the proxies: kubectl (.*)/.exec(why) ?? []
    await lab.kubectl(...step.split(' '))
    await untilAnswered(addresses, 'http://manual.example/', 'page')
    await until(async () => (await run('status --check')).code === 0, { what: 'no problem', ...SLOW })
  })

  test('expose fails for a program that listens on localhost, and for a unit with the wrong port', async () => {
    const { lab } = fleetOf()
    const local = await run('expose deployment/local --host local.example --port 8080 --no-tls --timeout 8s')
    assert.is(local.code, 1)
    assert.match(local.stderr, /m1, m2, m3: the connection to \S+:8080 is refused/)
    assert.not.match(local.stdout, 'http://')
    const spec = { ports: [{ port: 8099, protocol: 'TCP' as const }] }
    await lab.apply({ 'deaf.service': { spec } })
    const unit = await run('expose unit/deaf.service --host deaf.example --no-tls --timeout 15s', lab.product)
    assert.is(unit.code, 1, unit.stderr)
    assert.match(unit.stderr, /m1, m2, m3: the connection to \S+:8099 is refused/)

    await untilProblem(/cannot connect to port 8080 of pod\/local-\S+ the connection is refused/)
    assert.match(await succeed('why ingress/local'), /which no proxy reaches[\s\S]*not only on localhost/)
    const isExplained = async (): Promise<true> => {
      const status = (await run('status', lab.product)).stdout
      return status.includes('cannot connect to port 8099 of unit/deaf.service') || Promise.reject(new Error(status))
    }
    await until(isExplained, { what: 'the report about the unit', ...SLOW })
    assert.not.match((await run('status')).stdout, 'deaf')

    await succeed('delete ingress/deaf service/deaf unit/deaf.service', lab.product)
    await lab.product.admin.delete(Namespace, 'db')
    const isClear = async () =>
      (await lab.product.admin.list(Machine)).items.every(({ status }) => !status?.failedBackends)
    await until(isClear, { what: 'empty reports', ...SLOW })
  })
}

/** The pods mount the host's Node.js, so they are created before the namespace enforces Pod Security. */
async function createIsolatedNamespace({ lab }: IngressFleet): Promise<TestUser> {
  const { admin } = lab.product
  const node = await findNodeBinary(lab)
  await admin.create(Namespace, { metadata: { name: 'db' } })
  for (const [name, address] of Object.entries({ page: '0.0.0.0', local: '127.0.0.1' })) {
    const labels = { app: name }
    const pod = { ...buildHostMountedPod([node, '-e', BACKEND, name, address], 'm1'), restartPolicy: 'Always' as const }
    const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } }
    await admin.create(Deployment, { metadata: { name }, spec }, IN_DB)
  }
  await until(async () => (await admin.list(Pod, IN_DB)).items.length === 2, { what: 'two pods', ...SLOW })
  const { code, stderr } = await runCommand(['set', 'isolation', 'db'], lab.product)
  assert.is(code, 0, stderr)
  return await createUser(lab.product, 'db-editor', { role: 'edit', ...IN_DB })
}

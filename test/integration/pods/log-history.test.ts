/** `flotilla logs` with a period or a pattern, through the server's search to an agent with real Docker. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { LOGS_PATH } from '../../../lib/domain/logs/api.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { startFlotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('log history', { needs: ['root', 'docker', 'namespaces'] })
const NAMESPACE = { namespace: 'default' }
let machine: PodMachine

const flotilla = (line: string) => runCommand(line.split(' '), { kubeconfig: machine.server.kubeconfigPath })

async function messages(args: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(`logs ${args} -o cat`)
  assert.is(code, 0, stderr)
  return stdout.trim().replaceAll('\n', ' ')
}

async function startPod(name: string): Promise<void> {
  const script = `echo ${name}-1; echo ${name}-2; until [ -e /go ]; do sleep 0.1; done; echo ${name}-3; echo ${name}-4`
  const containers = [{ name: 'c', image: BUSYBOX, command: ['sh', '-c', `${script}; exec sleep 10000`] }]
  const spec = { nodeName: 'm1', terminationGracePeriodSeconds: 1, containers } as unknown as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name }, spec }, NAMESPACE)
  await machine.waitForPod(name, ({ status }) => status?.phase === 'Running')
  await until(async () => (await messages(`pod/${name}`)).endsWith('-2'), { what: 'the first lines' })
}

test.before(async () => {
  machine = await startPodMachine()
  await startPod('old')
  await machine.admin.delete(Pod, 'old', NAMESPACE)
  await startPod('new')
  const isDeleted = async () => (await machine.admin.list(Pod, NAMESPACE)).items.length === 1
  await until(isDeleted, { what: 'the deletion', timeoutMs: 30_000 })
})

test.after(async () => machine?.[Symbol.asyncDispose]())

test('a period includes deleted pods, once even if arguments overlap', async () => {
  assert.is(await messages('namespace/default'), 'new-1 new-2')
  assert.is(await messages('namespace/default pod/new --since 1h'), 'old-1 old-2 new-1 new-2')
  assert.is(await messages(`pod/old${' pod/new'.repeat(9)} --since 1h`), 'old-1 old-2 new-1 new-2')
  assert.is(await messages('namespace/default --until 1h'), '')
})

test('a deleted pod is found by its name, and a misspelled one is an error', async () => {
  assert.is(await messages('pod/old'), 'old-1 old-2')
  assert.match((await flotilla('logs pod/odl --since 1h')).stderr, 'pods "odl" not found')
})

test('--tail counts the matching lines', async () => {
  assert.is(await messages('namespace/default --grep (?i)[DW]-1$ --tail 2'), 'old-1 new-1')
  assert.match((await flotilla('logs pod/new --grep (')).stderr, 'invalid search pattern')
})

test('-f continues after the history without repeating a line', async () => {
  const args = 'logs namespace/default -f --since 1h --grep [24] -o cat'.split(' ')
  await using following = await startFlotilla(args, machine.server.kubeconfigPath)
  await following.waitForLine(/^new-2$/, { timeoutMs: 30_000 })
  await flotilla('exec pod/new -- touch /go')
  await following.waitForLine(/^new-4$/, { timeoutMs: 30_000 })
  assert.equal([...following.lines], ['old-2', 'new-2', 'new-4'])
})

test('the server validates a query, and authorizes it as pods/log', async () => {
  const statusOf = async (query: string, headers = {}): Promise<number> =>
    (await machine.server.request('GET', `${LOGS_PATH}?${query}`, { headers })).code
  for (const invalid of ['grep=(', 'since=today', 'tail=-1', 'kind=Pod', 'labelSelector=(('])
    assert.is(await statusOf(`namespace=default&${invalid}`), 400, invalid)

  const rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default'
  const metadata = { name: 'one-log' }
  const rules = [{ apiGroups: [''], resources: ['pods/log'], resourceNames: ['quiet'], verbs: ['get'] }]
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: metadata.name }
  const subjects = [{ apiGroup: roleRef.apiGroup, kind: 'User', name: 'reader' }]
  await machine.server.request('POST', `${rbac}/roles`, { body: { metadata, rules } })
  await machine.server.request('POST', `${rbac}/rolebindings`, { body: { metadata, roleRef, subjects } })
  const reader = { 'impersonate-user': 'reader' }
  await until(async () => (await statusOf('namespace=default&kind=Pod&name=quiet', reader)) === 200, {
    what: 'the role',
  })
  for (const denied of ['default', 'default&kind=Job&name=quiet', 'kube-system&kind=Pod&name=quiet', 'missing'])
    assert.is(await statusOf(`namespace=${denied}`, reader), 403, denied)
})

test.run()

/** A user's kubeconfig grants their role until the user is removed. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/index.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { runProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('users')
let server: Product

test.before(async () => {
  server = await startProduct(['server', '--store', 'memory'])
})
test.after(async () => {
  await server.stop()
})

const admin = (...args: readonly string[]) => runCommand(args, server)

test('a user has the granted role until the user is removed', async () => {
  const { code, stdout, stderr } = await flotilla(['user', 'create', 'anna', '--role', 'edit'], server)
  assert.is(code, 0, stderr)
  const kubeconfig = join(tempDir(), 'anna.kubeconfig')
  writeFileSync(kubeconfig, stdout)
  const kubectl = (...args: readonly string[]) =>
    runProcess(['kubectl', '--kubeconfig', kubeconfig, ...args], { timeoutMs: 20_000 })
  assert.match((await kubectl('create', 'configmap', 'hers')).stdout, /configmap\/hers created/)
  assert.match((await kubectl('get', 'clusterrolebindings')).stderr, /User "anna" cannot list .*clusterrolebindings/)
  assert.match((await admin('user', 'list')).stdout, /^NAME +ROLE +SINCE\nanna +edit +20\S+\n$/)
  assert.match((await admin('user', 'create', 'anna', '--role', 'view')).stderr, /user anna already exists/)
  assert.match((await admin('user', 'remove', 'anna')).stdout, /^user anna removed/)
  assert.match((await kubectl('get', 'configmaps')).stderr, /not valid or was revoked|must be logged in/)
  assert.is((await admin('user', 'create', 'anna', '--role', 'view')).code, 0, 'the name is free again')
})

test('a user with a namespace has the role only there, and a later user of that name does not inherit it', async () => {
  const kubeconfig = join(tempDir(), 'ci.kubeconfig')
  const canList = async (namespace: string) =>
    (await runCommand(['get', 'secrets', '-n', namespace], { kubeconfig })).code === 0
  const create = async (namespace: string) => {
    const { code, stdout, stderr } = await admin('user', 'create', 'ci', '--role', 'edit', '-n', namespace)
    assert.is(code, 0, stderr)
    writeFileSync(kubeconfig, stdout)
    return stderr
  }
  await server.admin.create(Namespace, { metadata: { name: 'open' } })
  await server.admin.create(Namespace, { metadata: { name: 'guarded', labels: { [ENFORCE_LABEL]: 'baseline' } } })

  assert.match(await create('open'), /warning: .* can become root .*enforce=baseline/)
  assert.equal([await canList('open'), await canList('guarded'), await canList('kube-system')], [true, false, false])
  assert.match((await admin('user', 'list')).stdout, /^ci +edit +20\S+ +open$/m)

  await admin('user', 'remove', 'ci')
  assert.is((await admin('get', 'rolebindings', '-n', 'open', '-o', 'name')).stdout, '')
  assert.not.match(await create('guarded'), 'warning')
  assert.equal([await canList('open'), await canList('guarded')], [false, true])
  await admin('user', 'remove', 'ci')
})

test('invalid user management requests fail with an error', async () => {
  const of = async (...args: readonly string[]) => (await admin('user', ...args)).stderr
  assert.match(await of('create', 'system:masters', '--role', 'edit'), /"system:masters" is not a valid user name: use/)
  assert.match(await of('create', 'bob', '--role', 'boss'), /there is no role boss: see kubectl get clusterroles/)
  assert.match(await of('create', 'bob', '--role', 'edit', '-n', 'typo'), /there is no namespace typo: create it/)
  assert.match(await of('create', 'bob', '--role', 'edit', '-n', ''), /--namespace is empty/)
  assert.match(await of('remove', 'bob'), /there is no user bob/)
})

test.run()

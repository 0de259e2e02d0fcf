// deadline: 280 s
/** A real kube-apiserver with a CRD is the extension server, and trusts only the published front-proxy CA. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap } from '../../../crds/index.ts'
import { exposeUnit, registerApi, waitForReason } from '../../integration/proxy/support.ts'
import { type KubeApiServer, startKubeApiServer } from '../../integration/rbac/kube-apiserver.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('kube-apiserver as an extension server', { needs: ['etcd', 'kubectl 1.34', 'kube-apiserver'] })
const GROUP = 'boats.example.com'
const BOATS = `/apis/${GROUP}/v1/namespaces/default/boats`
let fleet: ControlPlane
let backend: KubeApiServer
let kubectl: Kubectl

const spec = { type: 'object', properties: { masts: { type: 'integer', description: 'The number of masts.' } } }
const DEFINITION = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `boats.${GROUP}` },
  spec: {
    group: GROUP,
    scope: 'Namespaced',
    names: { plural: 'boats', kind: 'Boat' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', properties: { spec } } },
      },
    ],
  },
}

test.before(async () => {
  fleet = await startControlPlane({ controllers: false })
  kubectl = (await kubectls()).at(-1) as Kubectl
  const { data = {} } = await fleet.admin.get(ConfigMap, 'extension-apiserver-authentication', {
    namespace: 'kube-system',
  })
  const caFile = join(tempDir(), 'front-proxy.crt')
  writeFileSync(caFile, data['requestheader-client-ca-file'] ?? '')
  const lists = ['allowed-names', 'username-headers', 'group-headers', 'extra-headers-prefix'].map(
    (name) => `--requestheader-${name}=${JSON.parse(data[`requestheader-${name}`] ?? '')}`,
  )
  backend = await startKubeApiServer([`--requestheader-client-ca-file=${caFile}`, ...lists])
  await backend.request('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', { body: DEFINITION })
  const isPublished = async () => (await backend.request('GET', '/openapi/v3')).text.includes(GROUP)
  await until(isPublished, { what: 'the CRD to be served', timeoutMs: 60_000 })
  await fleet.startMachine('m1')
  await exposeUnit(fleet.admin, 'boats', backend.port)
  await registerApi(fleet.admin, GROUP, 'boats', { insecureSkipTLSVerify: true })
  await waitForReason(fleet.admin, `v1.${GROUP}`, 'Passed')
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  await backend?.[Symbol.asyncDispose]()
})

const attempt = (command: string, input = '') =>
  kubectl.run(command.split(' '), { kubeconfig: fleet.kubeconfig, input })

async function run(command: string, input?: string): Promise<string> {
  const { code, stdout, stderr } = await attempt(command, input)
  assert.is(code, 0, `${command}: ${stderr}`)
  return stdout
}

const boat = (name: string, masts: number) =>
  JSON.stringify({ apiVersion: `${GROUP}/v1`, kind: 'Boat', metadata: { name }, spec: { masts } })

test('kubectl applies, watches, explains and deletes the objects of an aggregated API', async () => {
  await run('apply -f -', boat('anna', 1))
  const columns = 'custom-columns=NAME:.metadata.name,MASTS:.spec.masts'
  await using watch = await kubectl.start(['get', 'boats', '--watch', '-o', columns], { kubeconfig: fleet.kubeconfig })
  await watch.waitForLine(/^anna +1$/, { timeoutMs: 30_000 })
  await run('apply -f -', boat('anna', 2))
  await watch.waitForLine(/^anna +2$/, { timeoutMs: 30_000 })
  assert.is((await backend.request('GET', `${BOATS}/anna`)).body.spec.masts, 2)
  assert.match(await run('explain boats.spec.masts'), 'The number of masts.')
  await run('delete boat anna')
  assert.is((await backend.request('GET', `${BOATS}/anna`)).code, 404)
})

test('the extension server sees the user and applies its own permissions', async () => {
  await run('create clusterrolebinding ann --clusterrole=cluster-admin --user=ann')
  assert.match((await attempt('get boats --as=ann')).stderr, 'User "ann" cannot list resource "boats"')
})

test('deleting a namespace deletes its objects in the aggregated API', async () => {
  await backend.request('POST', '/api/v1/namespaces', { body: { metadata: { name: 'harbor' } } })
  await run('create namespace harbor')
  await run('create -n harbor -f -', boat('berta', 3))
  await run('delete namespace harbor')
  assert.equal((await backend.request('GET', BOATS.replace('default', 'harbor'))).body.items, [])
})

test('without endpoints, the APIService is unavailable and other groups keep working', async () => {
  await run('delete endpointslice boats')
  await waitForReason(fleet.admin, `v1.${GROUP}`, 'MissingEndpoints')
  assert.match(await run('get apiservices'), /default\/boats +False \(MissingEndpoints\)/)
  assert.match((await attempt('api-resources')).stdout, /^deployments /m)
  await run('get deployments')
})

test.run()

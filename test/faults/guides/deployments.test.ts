// deadline: 1200 s
/** Follows the guides for a replicated Unit, a Helm chart and a CI job. They share the README's fleet, but no objects. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Shell } from '../../support/clients/manual.ts'
import type { HttpResponse } from '../../support/ingress/objects.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { preparePowerFleet } from '../power/fleet.ts'
import { expectNoFailedRequest } from './client.ts'
import { GUIDE_REQUIREMENTS, logged, type ReadmeFleet, SERVERS, startReadmeFleet } from './fleet.ts'
import { openGuide } from './guide.ts'
import { buildNginxImages, downloadNginx } from './images.ts'

await preparePowerFleet(downloadNginx)
const test = suiteOf('the guides for Units, Helm and CI', { needs: [...GUIDE_REQUIREMENTS, 'helm'] })
const JOB_TIMEOUT_MS = 600_000
const HOST_POD = `'{"spec": {"hostPID": true}}'`
/** Commands that would give the CI job access to something outside its namespace. */
const FORBIDDEN_TO_CI = [
  'kubectl get secrets -n default',
  'kubectl create configmap planted -n default',
  'kubectl get nodes',
  'kubectl label namespace blog pod-security.kubernetes.io/enforce-',
  `kubectl run root -n blog --image busybox:1 --overrides ${HOST_POD}`,
  'kubectl create rolebinding more -n blog --clusterrole cluster-admin --user blog-ci',
  'flotilla apply -f manifests/quickstart/web.yaml',
  'flotilla exec host1 -- true',
]

let fleet: ReadmeFleet

const listPrograms = (responses: readonly HttpResponse[]): string[] => [
  ...new Set(responses.map(({ body }) => body.split(' ')[0] ?? '')),
]
const listReleases = (responses: readonly HttpResponse[]): unknown[] => [
  ...new Set(responses.map(({ headers }) => headers['x-release'])),
]

/** A CI runner, which has only its own directory and the secret variable. */
function createJobShell(directory: string): Shell {
  return logged(async (command) => {
    const secret = readFileSync(join(fleet.hosts.directory, 'ci.kubeconfig'), 'utf8')
    const env = { PATH: '/usr/bin:/bin', HOME: directory, KUBECONFIG: undefined, FLEET_KUBECONFIG: secret }
    const argv = ['bash', '-c', `exec 2>&1; ${command}`]
    const { code, stdout } = await runProcess(argv, { cwd: directory, env, timeoutMs: JOB_TIMEOUT_MS })
    return { code: code ?? 1, output: stdout }
  })
}

/** Returns the output, and rejects if the command succeeds. */
function expectRefusedToCi(command: string): Promise<string> {
  return fleet.run(`! KUBECONFIG=ci.kubeconfig ${command}`)
}

test.before(async () => {
  fleet = await startReadmeFleet()
  fleet.pointCurlAt('host1')
  await buildNginxImages(fleet.docker, ['1.27', '1.28'])
  await fleet.run('docker save nginx:1.27 nginx:1.28 busybox:1 | flotilla image load -')
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
})

test('no request to a replicated Unit fails during a rollout, or while a broken version is reverted', async () => {
  const guide = openGuide('guides/replicated-unit.md', fleet.hosts.directory, await fleet.createRunner())
  const site = { url: 'http://hello.example/' }
  const readPids = () => Promise.all(SERVERS.map((host) => fleet.hosts.on(host, "systemctl show -P MainPID 'hello@*'")))
  await guide.follow('Run three replicas')

  const rollout = await expectNoFailedRequest(fleet, site, () => guide.follow('Roll out a new version'))
  assert.equal(listPrograms(rollout), ['/opt/hello-1', '/opt/hello-2'])

  const pidsBefore = await readPids()
  const reverted = await expectNoFailedRequest(fleet, site, () => guide.follow('Try a broken version'))
  assert.equal(listPrograms(reverted), ['/opt/hello-2'])
  const restarted = (await readPids()).filter((pid, index) => pid !== pidsBefore[index])
  assert.is(restarted.length, 1, 'the broken version reaches one instance')
  guide.assertComplete()
})

test("no request fails during Helm's upgrade, failed upgrade and rollback", async () => {
  const guide = openGuide('guides/helm.md', fleet.hosts.directory, await fleet.createTenantRunner('website'))
  const site = { url: 'http://docs.example/' }
  await guide.follow('Install')

  const upgrade = await expectNoFailedRequest(fleet, site, () => guide.follow('Upgrade'))
  assert.equal(listReleases(upgrade), ['1.27', '1.28'])

  const rollback = await expectNoFailedRequest(fleet, site, () => guide.follow('Roll back'))
  assert.is(rollback.at(-1)?.headers['x-release'], '1.28')
  assert.not.match(await fleet.run('kubectl get deployments -n website -o yaml'), '/missing')

  await guide.follow('Uninstall')
  assert.is(await fleet.run('kubectl get deployments,services,ingresses -n website -o name'), '')
  guide.assertComplete()
})

test('a CI job deploys and reverts with a credential that is refused outside its namespace', async () => {
  const job = tempDir()
  const guide = openGuide('guides/ci.md', job, await fleet.createRunner(new Map(), { ci: createJobShell(job) }))
  await fleet.run(`cp dist/package/flotilla-*.tar.gz ${job}/flotilla.tar.gz`)
  await guide.follow('Create the credential')
  await guide.follow('Deploy')
  for (const command of FORBIDDEN_TO_CI) assert.match(await expectRefusedToCi(command), /forbidden/i, command)

  const site = { url: 'http://blog.example/' }
  const reverted = await expectNoFailedRequest(fleet, site, () => guide.follow('Try a broken release'))
  assert.equal(listReleases(reverted), ['1.27'])
  assert.match(await fleet.run('kubectl get deployment blog -n blog -o wide --kubeconfig ci.kubeconfig'), 'nginx:1.27')

  await guide.follow('Revoke the credential')
  assert.match(await expectRefusedToCi('flotilla get pods -n blog'), /revoked/)
  guide.assertComplete()
})

test.run()

// extended, deadline: 300 s
/** `flotilla upgrade --dry-run` against the server of each earlier release, which stores the same objects. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/index.ts'
import { isOlder } from '../../../lib/domain/update/release.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import { buildReleaseProgram, type ReleaseVersion } from '../../support/builds/packages.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { RELEASE_COMMITS, suiteOf } from '../../support/requirements.ts'

const test = suiteOf('the checks before an upgrade', { needs: ['dpkg', 'git history'] })

const MANIFESTS = `
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: db.service}, spec: {content: "[Service]\\nStateDirectory=db\\nExecStart=/bin/true\\n"}}
---
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: web.service}, spec: {content: "[Service]\\nExecStart=/bin/true\\n"}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {
  containers: [{name: main, image: web}], initContainers: [{name: proxy, image: proxy, restartPolicy: Always, resources: {requests: {cpu: 100m}}}]}}}}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: built-in}, spec: {controller: flotilla.dev/ingress}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web, annotations: {nginx.ingress.kubernetes.io/limit-rps: '5'}},
  spec: {ingressClassName: built-in, defaultBackend: {service: {name: web, port: {number: 80}}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}, type: kubernetes.io/service-account-token}
---
{apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: sextant}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: planner},
  rules: [{apiGroups: ['*'], resources: [machines, leases, units], verbs: [get, list]}]}`
/** The machine has no agent, so it is not Ready. */
const BEFORE_0_4 = ['machine/m1', 'deployment/default/web', 'unit/db.service']
const AFFECTED: Readonly<Record<ReleaseVersion, readonly string[]>> = {
  '0.1.0': ['secret/default/token', ...BEFORE_0_4],
  '0.2.0': ['ingress/default/web', ...BEFORE_0_4],
  '0.3.0': BEFORE_0_4,
  '0.4.0': ['unit/db.service'],
  '0.5.0': [],
}
let packagePath: string

test.before(async () => {
  // The checks read only the package's version.
  const control = `Package: flotilla\nVersion: ${packageFile.version}\nArchitecture: amd64\nMaintainer: test\nDescription: test\n`
  const tree = writeProject('package', { 'DEBIAN/control': control })
  packagePath = `${tree}.deb`
  await runOrThrow('dpkg-deb', ['--build', '--nocheck', tree, packagePath])
})

async function startFleet(version: ReleaseVersion): Promise<Product> {
  const program = [process.execPath, join(await buildReleaseProgram(version), 'dist/flotilla.js')]
  return startProduct(['server'], { program })
}

async function createObjects({ admin, kubeconfig }: Product, version: ReleaseVersion): Promise<void> {
  const applied = await flotilla(['apply', '-f', '-'], { kubeconfig, input: MANIFESTS })
  assert.is(applied.code, 0, applied.stderr)
  // A server before 0.3.0 does not report its version.
  await admin.create(Machine, { metadata: { name: 'm1' }, spec: {} })
  await admin.patch(Machine, 'm1', {
    type: 'merge',
    subresource: 'status',
    body: { status: { agentVersion: version } },
  })
}

async function readWarnings(kubeconfig: string): Promise<string> {
  const { stdout, stderr } = await runCommand(['upgrade', packagePath, '--dry-run'], { kubeconfig })
  // The check follows the plan, so a command that fails earlier has checked nothing.
  assert.match(stdout + stderr, /^(?:\w+: )?m1: /m, stdout + stderr)
  return stderr
}

for (const version of Object.keys(RELEASE_COMMITS) as ReleaseVersion[])
  test(`a server of ${version} serves every list, and only the affected objects are named`, async () => {
    await using fleet = await startFleet(version)
    await createObjects(fleet, version)
    const warnings = await readWarnings(fleet.kubeconfig)
    const named = warnings.split('\n').filter((line) => line.startsWith('  '))
    assert.equal(
      named.map((line) => line.trim()),
      AFFECTED[version],
      warnings,
    )
    assert.not.match(warnings, 'did not check', warnings)
    assert.is(warnings.includes('warning:'), isOlder(version, '0.5.0'), warnings)
  })

test('a kind that the user may not list is reported as unchecked', async () => {
  await using fleet = await startFleet('0.4.0')
  await createObjects(fleet, '0.4.0')
  const { stdout } = await flotilla(['user', 'create', 'anna', '--role', 'planner'], fleet)
  const kubeconfig = join(writeProject('anna', { kubeconfig: stdout }), 'kubeconfig')
  const warnings = await readWarnings(kubeconfig)
  assert.match(warnings, /did not check for roles for volumes .*: cannot list roles: .*forbidden/i, warnings)
  assert.match(warnings, '  unit/db.service\n', warnings)
})

test.run()

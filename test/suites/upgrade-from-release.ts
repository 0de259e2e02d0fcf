/** Upgrades hosts from an earlier release, built from this repository's history, while units and pods run on them. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Lab, Machine } from '../../bin/lab/index.ts'
import type { ReleaseVersion } from '../support/builds/packages.ts'
import {
  type Fleet,
  installHosts,
  on,
  openSilentLab,
  untilSucceeds,
  untilUpgraded,
  upgradeHost,
} from '../support/lab/release-hosts.ts'
import { type Requirement, suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

export interface Release {
  readonly version: ReleaseVersion
  /** The release enforced neither Pod Security labels nor a list of announced names, so its pods may violate them. */
  readonly lacksNamespacePolicies?: boolean
  /** What only the build of this release requires. */
  readonly needs?: readonly Requirement[]
}

const TWO_HOSTS: Fleet = { hostNames: ['first', 'second'], isPackaged: true }

const POD = `
    metadata: {labels: {app: NAME}, annotations: {flotilla.dev/announce: web}}
    spec:
      terminationGracePeriodSeconds: 1
      initContainers: [{name: init, image: 'busybox:1', command: [sh, -c, 'echo init >>/data/log'], volumeMounts: [{name: data, mountPath: /data}]}]
      containers:
        - name: main
          image: busybox:1
          command: [sh, -c, 'httpd -f -p 80 -h /data']
          ports: [{containerPort: 80}]
          resources: {limits: {cpu: 200m, memory: 64Mi}}
          volumeMounts: [{name: data, mountPath: /data}, {name: settings, mountPath: /etc/mode, subPath: mode}]
      volumes: [{name: settings, configMap: {name: settings}}DATA]`

const workload = (kind: string, name: string, spec: string, data = ', {name: data, emptyDir: {}}') => `
apiVersion: apps/v1
kind: ${kind}
metadata: {name: ${name}, namespace: shop}
spec:
  ${spec}
  selector: {matchLabels: {app: ${name}}}
  template:${POD.replace('NAME', name).replace('DATA', data)}`

const CLAIM = '{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}'
const POD_SECURITY = 'pod-security.kubernetes.io/enforce'
function namespaceFor({ lacksNamespacePolicies }: Release): string {
  const policies = lacksNamespacePolicies
    ? { labels: { [POD_SECURITY]: 'restricted' } }
    : { labels: { [POD_SECURITY]: 'baseline' }, annotations: { 'flotilla.dev/announce-names': 'web' } }
  return JSON.stringify({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop', ...policies } })
}
const MANIFESTS = [
  '{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {mode: fast}}',
  '{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {selector: {app: web}, ports: [{port: 80}]}}',
  '{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: idle.service}, spec: {content: "[Service]\\nExecStart=/bin/sleep infinity\\n[X-Fleet]\\nGlobal=true\\n"}}',
  workload('Deployment', 'web', 'replicas: 2'),
  workload('DaemonSet', 'daemon', 'minReadySeconds: 0'),
  workload('StatefulSet', 'db', `serviceName: db\n  volumeClaimTemplates: [${CLAIM}]`, ''),
].join('\n---\n')

/** Version 0.3.0 stored pod-level resources as written, and ignored them. */
function manifestsFor({ version }: Release): string {
  if (version !== '0.3.0') return MANIFESTS
  const grace = 'terminationGracePeriodSeconds: 1'
  return MANIFESTS.replace(grace, `${grace}\n      resources: {limits: {cpu: 0.5, memory: 128Mi}}`)
}

let lab: Lab
let server: Machine
const hosts: Machine[] = []

/** Everything that a restart, a rollout or the loss of an object would change. */
async function running(): Promise<string[]> {
  const processes = `systemctl show -P MainPID idle.service
docker inspect -f '{{.Name}} {{.State.Pid}} {{.State.StartedAt}}' $(docker ps -aq) | sort`
  const pods =
    'NAME:.metadata.name,UID:.metadata.uid,IP:.status.podIP,RESTARTS:.status.containerStatuses[0].restartCount'
  const applied = 'cm/settings svc/web deploy/web ds/daemon sts/db pvc/data-db-0 units/idle.service'
  const objects = `kubectl -n shop get pods -o 'custom-columns=${pods}'
kubectl -n shop get rs,controllerrevisions -o name
kubectl -n shop get ${applied} -o custom-columns=KIND:.kind,NAME:.metadata.name,UID:.metadata.uid`
  return Promise.all([...hosts.map((host) => on(host, processes)), on(server, objects)])
}

const rolledOut = () =>
  on(server, 'for one in deploy/web ds/daemon sts/db; do kubectl -n shop rollout status $one --timeout=100s; done')
const eventually = (what: string, script: string, host = server) => untilSucceeds(host, what, script)

async function installRelease(release: Release, fleet: Fleet): Promise<void> {
  const shared = tempDir()
  writeFileSync(join(shared, 'objects.yaml'), `---\n${namespaceFor(release)}\n---\n${manifestsFor(release)}`)
  lab = await openSilentLab()
  hosts.push(...(await installHosts(lab, shared, release.version, fleet)))
  server = hosts[0] as Machine
  await on(server, 'kubectl apply -f /opt/shared/objects.yaml')
  await eventually(
    'a daemon on each host',
    `[ "$(kubectl -n shop get pods | grep -c "1/1 *Running")" = ${3 + hosts.length} ]`,
  )
  for (const host of hosts) await eventually(`the unit on ${host.name}`, 'systemctl is-active idle.service', host)
}

/** Its container was created by the older agent. */
async function resizeDatabase(): Promise<void> {
  const resized = "kubectl -n shop get pod db-0 -o json | sed 's/64Mi/80Mi/; s/200m/300m/'"
  await eventually('the resize', `${resized} | kubectl replace --raw /api/v1/namespaces/shop/pods/db-0/resize -f -`)
  const files = 'memory.max cpu.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us'
  const limits = `kubectl -n shop exec db-0 -c main -- sh -c 'cd /sys/fs/cgroup; cat ${files} 2>/dev/null; true'`
  await eventually('the new limits', `${limits} | xargs | grep -w '^${80 * 2 ** 20} 30000'`)
}

async function upgrade(release: Release, fleet: Fleet): Promise<void> {
  await installRelease(release, fleet)
  const before = await running()
  for (const host of hosts) await upgradeHost(host)
  for (const host of hosts) await untilUpgraded(server, host)
  // Once new pods have run on all hosts, the controllers and agents have reconciled the old ones.
  for (const { name } of hosts) {
    const overrides = `--overrides '{"spec":{"nodeName":"${name}"}}'`
    // The DNS server may still be starting.
    const request = "sh -c 'until wget -qO- web.shop/log 2>/dev/null; do sleep 1; done'"
    await on(server, `kubectl run ${name} --image busybox:1 --restart Never ${overrides} -- ${request}`)
    await eventually(`a reply on ${name}`, `[ "$(kubectl logs ${name})" = init ]; kubectl delete pod ${name}`)
  }
  await on(server, 'kubectl apply -f /opt/shared/objects.yaml')
  await resizeDatabase()
  await rolledOut()
  await until(async () => JSON.stringify(await running()) === JSON.stringify(before), {
    what: 'the same processes',
  }).catch(async () => assert.equal(await running(), before))
  assert.is(await on(server, 'kubectl -n shop exec db-0 -- wget -qO- web/log'), 'init')
  if (release.lacksNamespacePolicies) assert.match(await on(server, 'flotilla status'), 'namespace/shop')
  await eventually(
    'the announcement',
    '/opt/shared/busybox wget -qO- http://127.0.0.1:4001/v2/keys/services/web | grep db-0',
  )

  // After 0.1.0, the Pod Security label only warns, and the request stored in the template does not block a lower limit.
  await on(server, "sed 's/64Mi/32Mi/' /opt/shared/objects.yaml | kubectl apply -f -")
  await rolledOut()
  assert.is(await on(server, 'kubectl -n shop exec db-0 -c main -- cat /data/log'), 'init\ninit')
}

export function upgradeFromRelease(release: Release, fleet = TWO_HOSTS): void {
  const test = suiteOf(`upgrade from ${release.version}`, {
    needs: ['lab', 'nftables', 'docker', 'kubectl', 'git history', ...(release.needs ?? [])],
  })
  test.after(async () => {
    await lab?.close({ removeData: true })
  })
  test('an upgrade restarts no container or unit, rolls out no workload, and everything keeps working', () =>
    upgrade(release, fleet))
  test.run()
}

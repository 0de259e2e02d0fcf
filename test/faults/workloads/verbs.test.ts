// deadline: 400 s
/** `apply --atomic`, `restart`, `top` and `journal` on machines with systemd and Docker. */
import * as assert from 'uvu/assert'
import { PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import { type CommandResult, type RunningCommand, startCommand } from '../../support/clients/cli.ts'
import { commandsBelow } from '../../support/clients/manual.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { core, fromConfigMap, podSpec, unit, workload } from './manifests.ts'

const test = suiteOf('the verbs on units and pods', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const IN_DEFAULT = { namespace: 'default' }
const IDLE = 'exec sleep infinity'
const SLOW = { timeoutMs: 60_000 }
let fleet: LabFleet
let node: string

test.before(async () => {
  fleet = await startLabFleet(1)
  node = await findNodeBinary(fleet)
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

function start(line: string, objects: readonly object[] = []): RunningCommand {
  const stdin = objects.map((each) => JSON.stringify(each)).join('\n')
  return startCommand(line.split(' '), { kubeconfig: fleet.product.kubeconfig, stdin })
}

async function flotilla(code: number, line: string, objects: readonly object[] = []): Promise<CommandResult> {
  const run = await start(line, objects).ended
  assert.is(run.code, code, `flotilla ${line}\n${run.stdout}${run.stderr}`)
  return run
}

const deploy = (...objects: readonly object[]) => flotilla(0, 'apply --wait --min-ready 0 --timeout 1m -f -', objects)
const podsOf = async (app: string): Promise<Pod[]> =>
  (await fleet.product.admin.list(Pod, { ...IN_DEFAULT, labelSelector: `app=${app}` })).items.filter(
    ({ metadata }) => !metadata.deletionTimestamp,
  )

test('a bad apply of a Unit, a ConfigMap and a Deployment ends with the old versions serving', async () => {
  const server = (port: number, version: string) =>
    `${node} -e 'require("http").createServer((_, r) => r.end("${version} " + process.env.WORD)).listen(${port})'`
  const release = (version: string, word: string, script: string) => [
    core('ConfigMap', 'shop', { data: { word } }),
    unit('shop.service', [`ExecStart=${server(8_081, version)}`], {
      environment: [{ name: 'WORD', ...fromConfigMap('shop') }],
    }),
    workload('Deployment', 'shop', podSpec(script, { env: [{ name: 'WORD', valueFrom: fromConfigMap('shop') }] })),
    core('Service', 'shop', {
      spec: { clusterIP: '10.96.1.1', selector: { app: 'shop' }, ports: [{ port: 80, targetPort: 8_080 }] },
    }),
  ]
  const fetchBoth = () =>
    fleet.on(
      'm1',
      `${node} -e 'Promise.all(["127.0.0.1:8081", "10.96.1.1"].map(async (host) => (await fetch("http://" + host)).text())).then((all) => console.log(all.join()), () => {})'`,
    )
  await deploy(...release('v1', 'old', `exec ${server(8_080, 'v1')}`))
  await until(async () => (await fetchBoth()) === 'v1 old,v1 old', { what: 'v1 to serve', ...SLOW })
  const bad = release('v2', 'new', 'sleep 2; printf "cannot reach the database"; exit 7')
  const { stderr } = await flotilla(1, 'apply --atomic --timeout 20s -f -', bad)
  assert.match(stderr, /cannot reach the database[\s\S]*the previous versions are healthy again/)
  assert.is(await fetchBoth(), 'v1 old,v1 old')
})

test('a bad ConfigMap is reverted when it breaks a workload that is not in the apply', async () => {
  const word = (text: string) => core('ConfigMap', 'live', { data: { word: text } })
  const script = 'while grep -q good /config/word; do sleep 0.2; done; echo bad configuration; exit 1'
  const mount = { volumeMounts: [{ name: 'config', mountPath: '/config' }] }
  const pod = podSpec(script, mount, [{ name: 'config', configMap: { name: 'live' } }])
  const reader = unit('live.service', ['ExecStart=/bin/sleep infinity'], {
    environment: [{ name: 'WORD', ...fromConfigMap('live') }],
  })
  await deploy(word('good'), workload('Deployment', 'live', pod), reader)
  const { stderr } = await flotilla(1, 'apply --atomic --timeout 12s -f -', [word('bad')])
  assert.match(stderr, /bad configuration[\s\S]*the previous versions are healthy again/)
  const harmless = await flotilla(0, 'apply --atomic --min-ready 1s -f -', [word('good too')])
  assert.match(harmless.stderr, 'restarting unit/live.service, because it reads configmap/default/live')
})

test('a StatefulSet and a crash-looping unit recover, and new volumes keep their data', async () => {
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const set = (name: string, script: string) =>
    workload('StatefulSet', name, podSpec(script, { volumeMounts: [{ name: 'data', mountPath: '/data' }] }), {
      persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
    })
  const service = (command: string) => unit('db.service', [`ExecStart=${command}`, 'Restart=always', 'RestartSec=2'])
  await deploy(set('db', IDLE), service('/bin/sleep infinity'))
  const bad = [set('db', 'exit 1'), service('/bin/false'), set('cache', `echo precious > /data/file; ${IDLE}`)]
  const { stderr } = await flotilla(1, 'apply --atomic --timeout 15s -f -', bad)
  assert.match(stderr, /restarting pod\/default\/db-0[\s\S]*the previous versions are healthy again/)
  assert.is((await fleet.product.admin.get(PersistentVolumeClaim, 'data-cache-0', IN_DEFAULT)).status?.phase, 'Bound')
  await deploy(set('cache', `cat /data/file; ${IDLE}`))
  await until(async () => (await start('logs sts/cache -o cat').ended).stdout === 'precious\n', { what: 'the data' })
})

test('why names the pod that blocks a corrected StatefulSet, and undo replaces it', async () => {
  const set = (script: string) => workload('StatefulSet', 'queue', podSpec(script))
  const whyMatches = (expected: RegExp) =>
    untilMatches(async () => (await start('why sts/queue').ended).stdout, expected, SLOW)
  await deploy(set(IDLE))
  await flotilla(0, 'apply -f -', [set('echo broken; exit 1')])
  await whyMatches(/CrashLoopBackOff/)
  await flotilla(0, 'apply -f -', [set(`true; ${IDLE}`)])
  await whyMatches(/from the current template: kubectl delete pod queue-0 -n default/)
  assert.match((await flotilla(0, 'undo sts/queue --to 1')).stderr, 'restarting pod/default/queue-0')
  await whyMatches(/has 1 of 1 pods available/)
})

test('a claim that is deleted while in use is kept, and the manual rescues its data', async () => {
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const script = `echo start >>/data/log; echo $(cat /data/log); ${IDLE}`
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }]
  const pod = podSpec(script, { volumeMounts: [{ name: 'v', mountPath: '/data' }] }, volumes)
  const logMatches = (expected: RegExp) =>
    untilMatches(async () => (await start('logs deployment/db -o cat').ended).stdout, expected, SLOW)
  await deploy(core('PersistentVolumeClaim', 'data', { spec: claim }), workload('Deployment', 'db', pod))
  await logMatches(/^start$/m)
  await fleet.kubectl('delete', 'pvc', 'data', '--wait=false')

  const rescue = commandsBelow('applications/volumes.md', 'A claim that was deleted by mistake')
  const why = async (): Promise<string> => (await flotilla(0, 'why pvc/data')).stdout.replace(/\s+/g, ' ')
  await untilMatches(why, /seven days after its pods stop.*flotilla volume revert pvc\/default\/data/, SLOW)
  for (const { text: command } of rescue) {
    const [program, ...args] = command.replaceAll("'", '').split(' ')
    await (program === 'kubectl' ? fleet.kubectl(...args) : flotilla(0, args.join(' ')))
  }
  await logMatches(/^start start$/m)
})

test('a failed Job ends the wait at once, and one that completes and expires passes', async () => {
  const job = (script: string, more: object) => ({
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'migrate' },
    spec: { backoffLimit: 0, template: { spec: { ...podSpec(script), restartPolicy: 'Never' } }, ...more },
  })
  const { stderr } = await flotilla(1, 'apply --atomic -f -', [job('echo no such table; exit 1', {})])
  assert.match(stderr, /error: job\/default\/migrate failed[\s\S]*no such table[\s\S]*migrate deleted/)
  await deploy(job('true', { ttlSecondsAfterFinished: 0 }))
})

test('journal merges units and pods by time and follows a restart, and top lists both', async () => {
  const ticks = (word: string) => `echo ${word} starts; while :; do echo ${word}; sleep 0.3; done`
  await deploy(
    unit('tick.service', [`ExecStart=/bin/sh -c "${ticks('unit')}"`]),
    workload('Deployment', 'tick', podSpec(ticks('pod'))),
  )
  const following = start('logs -f deployment/default/tick tick')
  await following.waitForOutput(/ m1 pod\/default\/tick-\S+ c: pod\n[\s\S]* m1 tick.service sh\[\d+\]: unit\n/, SLOW)
  const [old] = await podsOf('tick')
  await flotilla(0, 'restart deployment/tick tick')
  const [fresh] = await podsOf('tick')
  assert.is.not(fresh?.metadata.name, old?.metadata.name)
  await following.waitForOutput(new RegExp(`${fresh?.metadata.name} c: pod starts`), SLOW)
  await following.waitForOutput(new RegExp(`-- pod/default/${old?.metadata.name} is gone --`), SLOW)
  await following.interrupt()
  const readTicks = async () => {
    const { stdout } = await flotilla(0, 'journal deploy/tick tick -n 8 -o json')
    const newest = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    assert.equal([...new Set(newest.map(({ message }) => message))].toSorted(), ['pod', 'unit'])
    return newest
  }
  const lines = await until(readTicks, { what: 'the ticks of both to follow the messages of the restart' })
  const times: number[] = lines.map(({ timestampUs }) => timestampUs)
  assert.equal(times, times.toSorted())
  for (const { cursor, timestampUs } of lines.slice(-3)) {
    const after = await flotilla(0, `journal deploy/tick tick -o json --after-cursor ${cursor}`)
    for (const line of after.stdout.split('\n').filter(Boolean)) assert.ok(JSON.parse(line).timestampUs > timestampUs)
  }
  const usage = /^pod\/default\/tick-\S+ +m1 +\d+m +\d+Mi\nunit\/tick.service +m1 +\d+m +\d+Mi$/m
  assert.match((await flotilla(0, 'top deployment/tick tick')).stdout.split('\n').toSorted().join('\n'), usage)
  assert.match((await flotilla(0, 'top deployments')).stdout, /^default +tick +1 +\d+m +\d+Mi$/m)
})

test('restart replaces the pods of every kind of workload', async () => {
  await deploy(
    workload('DaemonSet', 'daemon', podSpec(IDLE)),
    workload('ReplicaSet', 'plain', podSpec(IDLE)),
    workload('StatefulSet', 'manual', podSpec(IDLE), { updateStrategy: { type: 'OnDelete' } }),
  )
  const cases = { 'ds/daemon': 'daemon', 'rs/plain': 'plain', 'sts/manual': 'manual', 'pod/manual-0': 'manual' }
  for (const [reference, app] of Object.entries(cases)) {
    const [before] = await podsOf(app)
    await flotilla(0, `restart ${reference} --timeout 1m`)
    const [after] = await podsOf(app)
    assert.ok(after?.status?.phase === 'Running' && after.metadata.uid !== before?.metadata.uid, reference)
  }
})

test('journal shows the Jobs of a CronJob, and each run of a container that restarts', async () => {
  const pod = { ...podSpec('echo run; exit 1'), restartPolicy: 'OnFailure' }
  const spec = { schedule: '0 0 1 1 *', jobTemplate: { spec: { template: { spec: pod } } } }
  await deploy({ apiVersion: 'batch/v1', kind: 'CronJob', metadata: { name: 'report' }, spec })
  await fleet.kubectl('create', 'job', 'first', '--from=cronjob/report')
  const following = start('logs cronjob/report -f -o cat')
  await following.waitForOutput(/^run\nrun\n/, SLOW)
  await following.interrupt()
  assert.match((await flotilla(0, 'logs job/first')).stdout, / pod\/default\/first-\S+ c: run\n/)
  assert.match((await flotilla(1, 'restart cronjob/report')).stderr, 'create job NAME --from=cronjob/report')
})

test.run()

/** The objects of the soak test. Every process in them runs the recorder of records.ts. */
import { HOST_NAME } from '../../bin/lab/index.ts'
import { RELEASES_PORT } from '../../bin/up/releases.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { Deployment, Job, Service, StatefulSet } from '../../crds/kubernetes/index.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { pathTo, ruleOf } from '../support/ingress/objects.ts'
import type { Desired } from './checks/convergence.ts'
import { BOOT, EXCLUSIVE, MEMBER, REBOOT_BUDGET } from './checks/runs.ts'
import { BUSYBOX, IMAGE } from './fleet.ts'
import { RECORDS } from './records.ts'
import { MACHINES } from './schedule.ts'

export interface Manifest {
  readonly kind: Kind
  readonly name: string
  readonly spec: object
}

export const SITE = 'web.example'
export const JOB_COMPLETIONS = 2
const ORDINALS = [0, 1, 2]
const REPLICAS = 2

const record = (name: string, version: string, mode = 'plain') => `sh ${RECORDS}/record.sh ${name} ${version} ${mode}`

function unit(name: string, command: string, spec: object = {}, more = ''): Manifest {
  const content = `[Service]\nExecStart=${BUSYBOX} ${command}\nRestart=always\nSuccessExitStatus=143\n${more}`
  return { kind: Unit, name, spec: { content, ...spec } }
}

function template(app: string, script: string, restartPolicy = 'Always') {
  const volumeMounts = [{ name: 'records', mountPath: RECORDS }]
  const container = {
    name: 'main',
    image: IMAGE,
    imagePullPolicy: 'Never',
    command: ['sh', '-c', script],
    volumeMounts,
  }
  const volumes = [{ name: 'records', hostPath: { path: RECORDS, type: 'Directory' } }]
  return {
    metadata: { labels: { app } },
    spec: { restartPolicy, terminationGracePeriodSeconds: 3, containers: [container], volumes },
  }
}

function service(name: string): Manifest {
  return { kind: Service, name, spec: { selector: { app: 'web' }, ports: [{ port: 80, targetPort: 8080 }] } }
}

/** The workloads that run all the time. A new version rolls all of them but the etcd v2 writers. */
export function steadyWorkloads(version: string, failover: 'exclusive' | 'reschedule'): Manifest[] {
  const serve = `echo ${version} >/tmp/index.html && httpd -p 8080 -h /tmp && exec ${record('web', version)}`
  const pods = (app: string, replicas: number, script: string) => ({
    replicas,
    selector: { matchLabels: { app } },
    template: template(app, script),
  })
  const members = pods('member', ORDINALS.length, `exec ${record('`hostname`', version, 'linger')}`)
  return [
    ...ORDINALS.map((n) => unit(`${EXCLUSIVE}${n}.service`, record(EXCLUSIVE + n, version, 'linger'), { failover })),
    unit('replica@.service', record('replica', version), { replicas: REPLICAS }),
    unit('writer.service', `sh ${RECORDS}/write.sh`, {}, '[X-Fleet]\nGlobal=true\n'),
    { kind: StatefulSet, name: 'member', spec: { ...members, serviceName: 'member' } },
    { kind: Deployment, name: 'web', spec: pods('web', REPLICAS, serve) },
    service('web'),
    { kind: Ingress, name: 'web', spec: { rules: [ruleOf(SITE, pathTo('web'))] } },
  ]
}

export function desiredProcesses(version: string, release: string): Desired['processes'] {
  return [
    ...[EXCLUSIVE, MEMBER].flatMap((prefix) => ORDINALS.map((n) => ({ name: prefix + n, count: 1, version }))),
    { name: 'replica', count: REPLICAS, version },
    { name: 'web', count: REPLICAS, version },
    { name: BOOT, count: MACHINES.length, version: release },
  ]
}

/** The pod of a failing Job never finishes its work, so it must never be counted. */
export function job(name: string, isFailing: boolean): Manifest {
  const pod = template('job', `exec ${record(name, '-', isFailing ? 'fail' : 'work')}`, 'Never')
  const counts = isFailing ? { completions: 1, backoffLimit: 0 } : { completions: JOB_COMPLETIONS, backoffLimit: 20 }
  return { kind: Job, name, spec: { ...counts, parallelism: counts.completions, template: pod } }
}

/** Objects that exist briefly and never share a name, which exposes state that outlives its object. */
export function shortLivedObjects(name: string): Manifest[] {
  return [unit(`${name}.service`, record('short-lived', '-')), service(name)]
}

/** A fault can interrupt a trial boot, so there are more tries than by default. */
export function updatePolicy(version: string, maxUnavailable: number): Manifest {
  const release = { version, url: `http://${HOST_NAME}:${RELEASES_PORT}/${version}.raucb` }
  const stages = [{ name: 'all', percent: 100 }]
  const spec = { release, maxUnavailable, stages, bootTries: 9, soak: `${REBOOT_BUDGET.soakS}s` }
  return { kind: UpdatePolicy, name: 'soak', spec }
}

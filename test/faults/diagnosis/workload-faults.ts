/** Faults that do not affect each other, so that one fleet can have them all at once. */
import {
  claim,
  deployment,
  IMAGE,
  ingress,
  inNamespace,
  jobSpec,
  type Manifest,
  manifest,
  podSpec,
  service,
  serviceUnit,
  workload,
} from '../../support/objects/workload-objects.ts'
import type { Expectation } from './check.ts'

export interface Fault extends Expectation {
  readonly title: string
  readonly objects: readonly Manifest[]
}

const fault = (title: string, object: string, reason: string, messages: RegExp[], ...objects: Manifest[]): Fault => ({
  title,
  object,
  reason,
  messages,
  objects,
})

const SLEEP = 'ExecStart=/bin/sleep infinity'
export const SERVE = 'echo ok >/www/index.html; exec httpd -f -p 80 -h /www'
export const FAST_PROBE = { httpGet: { port: 80 }, periodSeconds: 1, failureThreshold: 1, timeoutSeconds: 5 }
const CLOSED_PROBE = { tcpSocket: { port: 9 }, periodSeconds: 2, failureThreshold: 1 }
const exits = (code: number, text: string) => podSpec(`echo ${text}; exit ${code}`)
const mounting = (volume: object) =>
  podSpec(undefined, { volumeMounts: [{ name: 'v', mountPath: '/v' }] }, { volumes: [{ name: 'v', ...volume }] })
const inQuota = (object: Manifest) => inNamespace('full', object)

// biome-ignore format: a table
const UNIT_FAULTS: readonly Fault[] = [
  fault('a unit exits with an error', 'unit/exits.service', 'Failed', [/status.7/, /\| no database/, /created by admin/],
    serviceUnit('exits.service', "ExecStart=/bin/sh -c 'echo no database; sleep 1; exit 7'")),
  fault('a unit restarts forever', 'unit/loops.service', 'CrashLoop', [/exit status 3/, /\| out of luck/],
    serviceUnit('loops.service', "ExecStart=/bin/sh -c 'echo out of luck; sleep 1; exit 3'\nRestart=always\nRestartSec=8")),
  fault('a unit names a missing program', 'unit/absent.service', 'Failed', [/no\/such\/program/],
    serviceUnit('absent.service', 'ExecStart=/no/such/program')),
  fault('a unit times out while starting', 'unit/hangs.service', 'Failed', [/timeout/],
    serviceUnit('hangs.service', `Type=notify\n${SLEEP}\nTimeoutStartSec=1`)),
  fault('systemd refuses a unit', 'unit/needy.service', 'Refused', [/nothing\.service not found/],
    serviceUnit('needy.service', `${SLEEP}\n[Unit]\nRequires=nothing.service`)),
  fault('no machine fits a unit', 'unit/huge.service', 'Unschedulable', [/0 of 3 machines/, /memory/, /smallest change/],
    serviceUnit('huge.service', SLEEP, { resources: { requests: { memory: '900Ti' } } })),
  fault('a unit lacks its ConfigMap', 'unit/unconfigured.service', 'ConfigMissing', [/no-such-settings/],
    serviceUnit('unconfigured.service', SLEEP, { environment: [{ name: 'A', configMapKeyRef: { name: 'no-such-settings', key: 'a' } }] })),
  fault('the instances of a set fail', 'unit/workers@.service', 'Failed', [/unit\/workers@\d\.service on m\d: .*status.5/, /\| no queue/],
    serviceUnit('workers@.service', "ExecStart=/bin/sh -c 'echo no queue; sleep 1; exit 5'", { replicas: 2 })),
  fault('a unit never becomes ready', 'unit/deaf.service', 'NotReady', [/readiness probe fails: .*(?:refused|REFUSED)/],
    serviceUnit('deaf.service', SLEEP, { readinessProbe: CLOSED_PROBE })),
]

// biome-ignore format: a table
const POD_FAULTS: readonly Fault[] = [
  fault('a Deployment crashes', 'deployment/default/crash', 'CrashLoopBackOff', [/exited with code 3/, /\| bad flag/, /created by admin/],
    deployment('crash', exits(3, 'bad flag'), { replicas: 2 })),
  fault('an image cannot be pulled', 'deployment/default/pull', 'ImagePullBackOff', [/127\.0\.0\.1:1\/missing/],
    deployment('pull', podSpec(undefined, { image: '127.0.0.1:1/missing:1' }))),
  fault('an image was never loaded', 'deployment/default/local', 'ErrImageNeverPull', [/"local:1" is not present/, /flotilla image load/],
    deployment('local', podSpec(undefined, { image: 'local:1', imagePullPolicy: 'Never' }))),
  fault('a command does not exist', 'deployment/default/typo', 'RunContainerError', [/no-such-command.*not found/],
    deployment('typo', podSpec(undefined, { command: ['no-such-command'] }))),
  fault('a container runs out of memory', 'deployment/default/greedy', 'OOMKilled', [/ran out of memory/],
    deployment('greedy', podSpec('sleep 1; exec dd if=/dev/zero of=/dev/null bs=64M', { resources: { limits: { memory: '16Mi' } } }))),
  fault('an init container fails', 'deployment/default/migrate', 'CrashLoopBackOff', [/container schema exited with code 4/, /\| locked/],
    deployment('migrate', podSpec(undefined, {}, { initContainers: [{ name: 'schema', image: IMAGE, command: ['sh', '-c', 'echo locked; exit 4'] }] }))),
  fault('a liveness probe fails', 'deployment/default/killed', 'CrashLoopBackOff', [/Liveness probe failed/],
    deployment('killed', podSpec(undefined, { livenessProbe: CLOSED_PROBE }))),
  fault('a readiness probe fails', 'deployment/default/unready', 'NotReady', [/Readiness probe failed/],
    deployment('unready', podSpec(undefined, { readinessProbe: CLOSED_PROBE }))),
  fault('a Secret is missing', 'deployment/default/secretless', 'CreateContainerConfigError', [/no-such-secret/],
    deployment('secretless', podSpec(undefined, { envFrom: [{ secretRef: { name: 'no-such-secret' } }] }))),
  fault('a mounted ConfigMap is missing', 'deployment/default/unmounted', 'FailedMount', [/no-such-files/],
    deployment('unmounted', mounting({ configMap: { name: 'no-such-files' } }))),
  fault('no machine has enough CPU', 'deployment/default/hungry', 'Unschedulable', [/0 of 3 machines/, /cpu/i],
    deployment('hungry', podSpec(undefined, { resources: { requests: { cpu: '4000' } } }))),
  fault('no machine has a label', 'statefulset/default/picky', 'Unschedulable', [/disk/],
    workload('StatefulSet', 'picky', podSpec(undefined, {}, { nodeSelector: { disk: 'tape' } }))),
  fault('a quota blocks a Deployment', 'deployment/full/blocked', 'FailedCreate', [/exceeded quota/],
    manifest('v1', 'Namespace', 'full', {}),
    inQuota(manifest('v1', 'ResourceQuota', 'none', { spec: { hard: { pods: '0', 'count/jobs.batch': '0' } } })),
    inQuota(deployment('blocked'))),
  fault('a quota blocks a StatefulSet', 'statefulset/full/blocked', 'FailedCreate', [/exceeded quota/],
    inQuota(workload('StatefulSet', 'blocked'))),
  fault('a quota blocks a CronJob', 'cronjob/full/blocked', 'FailedCreate', [/exceeded quota/],
    inQuota(manifest('batch/v1', 'CronJob', 'blocked', { spec: { schedule: '* * * * *', jobTemplate: { spec: jobSpec(podSpec()) } } }))),
  fault('a DaemonSet crashes', 'daemonset/default/agent', 'CrashLoopBackOff', [/exited with code 6/, /\| no socket/],
    workload('DaemonSet', 'agent', { ...exits(6, 'no socket'), nodeSelector: { 'kubernetes.io/hostname': 'm1' } })),
  fault('a Job fails', 'job/default/import', 'Error', [/BackoffLimitExceeded/, /exited with code 2/, /\| bad row/],
    manifest('batch/v1', 'Job', 'import', { spec: jobSpec(exits(2, 'bad row')) })),
  fault('a Job exceeds its deadline', 'job/default/slow', 'DeadlineExceeded', [/longer than specified deadline/],
    manifest('batch/v1', 'Job', 'slow', { spec: jobSpec(podSpec(), { activeDeadlineSeconds: 2 }) })),
  fault('the runs of a CronJob fail', 'cronjob/default/report', 'Error', [/has a failed run/, /exited with code 9/, /\| no mail/],
    manifest('batch/v1', 'CronJob', 'report', { spec: { schedule: '* * * * *', jobTemplate: { spec: jobSpec(exits(9, 'no mail')) } } })),
  fault('a bare pod fails', 'pod/default/once', 'Error', [/exited with code 8/, /\| gave up/],
    manifest('v1', 'Pod', 'once', { spec: { ...exits(8, 'gave up'), restartPolicy: 'Never' } })),
  fault('a claim names a missing class', 'persistentvolumeclaim/default/gold', 'ClaimUnbound', [/StorageClass gold does not exist/],
    claim('gold', { storageClassName: 'gold' })),
  fault('a Deployment uses that claim', 'deployment/default/stateful', 'ClaimUnbound', [/persistentvolumeclaim\/default\/gold: StorageClass gold/],
    deployment('stateful', mounting({ persistentVolumeClaim: { claimName: 'gold' } }))),
  fault('a claim is missing', 'deployment/default/claimless', 'Unschedulable', [/no-such-claim/],
    deployment('claimless', mounting({ persistentVolumeClaim: { claimName: 'no-such-claim' } }))),
]

// biome-ignore format: a table
const NETWORK_FAULTS: readonly Fault[] = [
  fault('a selector has a typo', 'service/default/misspelled', 'NoEndpoints', [/app=shops/, /closest match is pod\/shop-/],
    service('misspelled', 'shops')),
  fault('a Service names a missing port', 'service/default/portless', 'NoEndpoints', [/no TCP port named metrics/],
    service('portless', 'shop', 'metrics')),
  fault('the pods of a Service crash', 'service/default/crash', 'CrashLoopBackOff', [/exited with code 3/, /\| bad flag/],
    service('crash')),
  fault('a NetworkPolicy cuts off a Service', 'service/default/walled', 'NoEndpoints', [/NetworkPolicy wall/],
    deployment('walled', podSpec(SERVE)), service('walled'),
    manifest('networking.k8s.io/v1', 'NetworkPolicy', 'wall', { spec: { podSelector: { matchLabels: { app: 'walled' } } } })),
  fault('an Ingress names a missing Service', 'ingress/default/dangling', 'ServiceNotFound', [/"nothing" does not exist/],
    ingress('dangling', 'nothing')),
  fault('an Ingress names a missing port', 'ingress/default/misrouted', 'ServicePortNotFound', [/no TCP port "81"/],
    ingress('misrouted', 'shop', {}, 81)),
  fault('an Ingress lacks its certificate', 'ingress/default/insecure', 'CertificateUnusable', [/the Secret is missing/],
    ingress('insecure', 'shop', { tls: [{ hosts: ['insecure.example'], secretName: 'no-such-pair' }] })),
  fault('an Ingress names a missing class', 'ingress/default/classless', 'ClassNotFound', [/IngressClass other does not exist/],
    ingress('classless', 'shop', { ingressClassName: 'other' })),
  fault('the pods behind an Ingress crash', 'ingress/default/crash', 'CrashLoopBackOff', [/exited with code 3/, /\| bad flag/],
    ingress('crash', 'crash')),
  fault('an update channel is unreachable', 'updatepolicy/nightly', 'ChannelNotReady', [/127\.0\.0\.1:1|keyring/],
    manifest('flotilla.dev/v1', 'UpdatePolicy', 'nightly', { spec: { channel: { url: 'http://127.0.0.1:1/os', name: 'nightly' } } })),
]

export const WORKLOAD_FAULTS: readonly Fault[] = [...UNIT_FAULTS, ...POD_FAULTS, ...NETWORK_FAULTS]

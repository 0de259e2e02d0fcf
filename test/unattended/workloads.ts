/** The healthy workloads of the unattended run. */
import { buildPodServers, buildService, buildUnitServers } from '../support/availability/workloads.ts'
import { buildClaimPod } from '../support/lab/claim-workloads.ts'

/** The workloads that cannot move stay on this machine, which is not rebooted. */
export const STEADY_MACHINE = 'm1'
export const TIMER_LOG = '/var/tmp/timer-runs'
const ON_STEADY_MACHINE = { 'kubernetes.io/hostname': STEADY_MACHINE }

function buildUnit(name: string, spec: object) {
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec }
}

function buildJobSpec(seconds: number, nodeSelector = {}) {
  const pod = buildClaimPod(`/usr/bin/sleep ${seconds}`, [])
  return { template: { spec: { ...pod, nodeSelector, restartPolicy: 'Never' } } }
}

/** A Deployment and a replicated Unit. Applying another version rolls both. */
export function buildServers(version: string) {
  return [
    buildPodServers({ name: 'pods', version }),
    buildService('pods'),
    buildUnitServers({ name: 'units', version, spec: { placement: { maxPerMachine: 1 } } }),
    buildService('units'),
  ]
}

export function buildBackgroundWork(longJobSeconds: number) {
  return [
    buildUnit('tick.service', {
      desiredState: 'loaded',
      content: `[Service]\nType=oneshot\nExecStart=/bin/sh -c 'sleep 5; date >>${TIMER_LOG}'\n`,
    }),
    buildUnit('tick.timer', { content: '[Timer]\nOnCalendar=minutely\n', placement: { machineOf: ['tick.service'] } }),
    buildUnit('worker.service', { content: '[Service]\nExecStart=/bin/sleep infinity\nRestart=always\n' }),
    {
      apiVersion: 'batch/v1',
      kind: 'CronJob',
      metadata: { name: 'report' },
      spec: { schedule: '*/2 * * * *', jobTemplate: { spec: buildJobSpec(10) } },
    },
    {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: { name: 'long' },
      spec: buildJobSpec(longJobSeconds, ON_STEADY_MACHINE),
    },
    {
      apiVersion: 'flotilla.dev/v1',
      kind: 'BackupPolicy',
      metadata: { name: 'database' },
      spec: { claims: { namespaces: ['database'] }, schedule: '*/10 * * * *' },
    },
    { apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'default' }, spec: { soak: '10s' } },
  ]
}

/** The control: this must be reported. */
export const FAILING_UNIT = buildUnit('failing.service', { content: '[Service]\nExecStart=/bin/false\n' })

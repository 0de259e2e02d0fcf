/** The parts of objects from which the modeled machines read a task's workload, version and data directory. */
import type { Deployment } from '../../../crds/index.ts'
import type { Draft } from '../../../lib/client/client.ts'

export const NAMESPACE = 'shop'

type Template = Draft<typeof Deployment>['spec']['template']

export function buildUnitContent(workload: string, version: number, stateDirectory?: string): string {
  const state = stateDirectory ? `StateDirectory=${stateDirectory}\n` : ''
  return `[Service]\n${state}ExecStart=/bin/app ${workload} ${version}\n`
}

export function buildPodTemplate(workload: string, version: number, claimName?: string): Template {
  const volumes = claimName ? [{ name: 'data', persistentVolumeClaim: { claimName } }] : []
  const volumeMounts = volumes.map(({ name }) => ({ name, mountPath: '/data' }))
  const containers = [{ name: 'app', image: `${workload}:${version}`, volumeMounts }]
  return { metadata: { labels: { app: workload } }, spec: { containers, volumes } }
}

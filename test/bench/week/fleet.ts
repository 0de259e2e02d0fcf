/** Adds a week of history to a stored fleet. */
import { join } from 'node:path'
import pino from 'pino'
import { startApiServer } from '../../../api-server/main.ts'
import { createRelatedLookup } from '../../../api-server/registry/related-objects.ts'
import { USAGE_DIRECTORY } from '../../../api-server/usage/index.ts'
import { Namespace } from '../../../crds/index.ts'
import type { ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import type { UsageSubject } from '../../../lib/domain/usage/points.ts'
import { type FleetSize, NAMESPACES } from '../flotilla/stored-fleet.ts'
import { generateTimelineWeek } from './timeline.ts'
import { generateUsageWeek } from './usage.ts'

/** The Deployments, and an Ingress and a volume in each namespace. */
export function listObjects({ deployments }: FleetSize): ObjectRef[] {
  const list = (kind: string, group: string, length: number): ObjectRef[] =>
    Array.from({ length }, (_, index) => ({
      kind,
      group,
      namespace: `team-${index % NAMESPACES}`,
      name: `app-${index}`,
    }))
  return [
    ...list('Deployment', 'apps', deployments),
    ...list('Ingress', 'networking.k8s.io', NAMESPACES),
    ...list('PersistentVolumeClaim', '', NAMESPACES),
  ]
}

/** Returns the subjects of the usage history. */
export async function storeWeek(dataDir: string, size: FleetSize): Promise<UsageSubject[]> {
  const objects = listObjects(size)
  const deployments = objects.filter(({ kind }) => kind === 'Deployment')
  const server = await startApiServer({ dataDir, listen: '127.0.0.1:0', log: pino({ level: 'silent' }) })
  const lookup = createRelatedLookup(server.registry, undefined)
  const subjects = objects.map(({ kind, name, namespace = '' }) => ({
    kind,
    name,
    namespaceUid: lookup.find(Namespace, namespace)?.metadata.uid,
  }))
  await generateTimelineWeek(server.registry, deployments).finally(() => server.close())
  const machines = Array.from({ length: size.machines }, (_, index) => `machine-${index}`)
  await generateUsageWeek(join(dataDir, USAGE_DIRECTORY), machines, subjects)
  return subjects
}

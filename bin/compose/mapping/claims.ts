/** Builds the project's PersistentVolumeClaims. Pure. */

import { SAME_MACHINE_AS } from '../../../crds/keys/volumes.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { namespaceName, projectLabels, toObjectName } from '../../../lib/domain/compose/names.ts'
import type { Findings } from './findings.ts'
import type { MappingInput } from './input.ts'
import { findGroups, listClaimNames, type MountedService } from './placement.ts'
import { type ClaimStorage, listClaims } from './storage.ts'

/** The size is not enforced. A volume that exceeds it is reported as a problem. */
const DEFAULT_SIZE = '10Gi'

/** An external volume's claim is not the project's, so it is only checked. */
export function buildClaims(
  { project, fleet }: MappingInput,
  services: readonly MountedService[],
  findings: Findings,
): ApiObject[] {
  const namespace = namespaceName(project.name)
  const report = findings.about('project', project.name)
  const claims = new Map<string, ClaimStorage>()
  for (const claim of services.flatMap(({ mounts }) => listClaims(mounts))) {
    const { claimName, origin, isExternal } = claim
    const first = claims.get(claimName) ?? claim
    claims.set(claimName, first)
    if (first.origin !== origin)
      report.refuse('volumes', `${first.origin} and ${origin} would both be pvc/${claimName}; rename one of them`)
    if (isExternal && !fleet.claims.has(claimName)) {
      const command = `flotilla volume import pvc/${claimName} -n ${namespace} --from DIRECTORY`
      report.refuse(
        'volumes',
        `${origin} is external, but has no claim; create it with "${command}", or remove "external". The volumes of other projects cannot be mounted`,
      )
    }
  }
  const groups = findGroups(services).filter((group) => group.length > 1)
  const owned = [...claims.values()].filter(({ isExternal }) => !isExternal)
  const created = owned.filter(({ claimName }) => !fleet.claims.has(claimName))
  warnOfExplicitNames(project, created, findings)
  return owned
    .toSorted((first, second) => (first.claimName < second.claimName ? -1 : 1))
    .map(({ claimName, size = DEFAULT_SIZE }) => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: {
        name: claimName,
        namespace,
        labels: { ...projectLabels(project.name) },
        ...annotateGroup(claimName, groups),
      },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: size } } },
    }))
}

/** Docker shares a volume between the projects that give it the same name. A tenant cannot see whether one does. */
function warnOfExplicitNames(
  project: MappingInput['project'],
  created: readonly ClaimStorage[],
  findings: Findings,
): void {
  for (const [key, { name }] of Object.entries(project.volumes)) {
    const isExplicit = name !== undefined && name !== `${project.name}_${key}`
    if (!isExplicit || !created.some(({ claimName }) => claimName === toObjectName(name))) continue
    const remedy = 'to share files, combine the projects with "include", or use NFS'
    findings.about('volume', key).warn('name', `it is not shared with other projects that use this name; ${remedy}`)
  }
}

/** The group's first pod may mount only new claims, and must still start where the imported ones are. */
function annotateGroup(
  claimName: string,
  groups: readonly MountedService[][],
): { annotations?: Record<string, string> } {
  const claimsByGroup = groups.map((group) => [...new Set(group.flatMap(listClaimNames))].toSorted())
  const others = claimsByGroup.find((names) => names.includes(claimName))?.filter((name) => name !== claimName) ?? []
  return others.length > 0 ? { annotations: { [SAME_MACHINE_AS]: others.join(',') } } : {}
}

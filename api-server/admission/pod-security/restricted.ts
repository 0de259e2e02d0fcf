/**
 * The checks that the restricted Pod Security Standard adds to the baseline. Kubernetes exempts pods with
 * `os.name: windows` from three of them. Every machine here runs Linux, so there is no such exemption.
 */
import { RUN_AS_USER } from '../../../crds/keys/workloads.ts'
import { BASELINE, unconfinedSeccomp } from './baseline.ts'
import { addedCapabilities, type Check, mustNotSet, named, offenders, plural, quoted, sortedSet } from './check.ts'

const privilegeEscalation: Check = ({ containers }) => {
  const bad = containers.filter(({ securityContext }) => securityContext?.allowPrivilegeEscalation !== false)
  if (bad.length === 0) return undefined
  const detail = `${named('container', bad)} must set securityContext.allowPrivilegeEscalation=false`
  return { reason: 'allowPrivilegeEscalation != false', detail }
}

const capabilities: Check = (subject) => {
  const keeping = subject.containers.filter(
    ({ securityContext }) => !securityContext?.capabilities?.drop?.includes('ALL'),
  )
  const details = [
    keeping.length > 0
      ? `${named('container', keeping)} must set securityContext.capabilities.drop=["ALL"]`
      : undefined,
    addedCapabilities(subject, ['NET_BIND_SERVICE']),
  ].filter((detail) => detail !== undefined)
  return details.length === 0 ? undefined : { reason: 'unrestricted capabilities', detail: details.join('; ') }
}

/** A volume's name and the allowed sources. A source that is added to the schema is restricted until it is listed here. */
const VOLUME_FIELDS = [
  'name',
  'configMap',
  'csi',
  'downwardAPI',
  'emptyDir',
  'ephemeral',
  'image',
  'persistentVolumeClaim',
  'projected',
  'secret',
]

const volumeTypes: Check = ({ spec: { volumes = [] } }) => {
  const typesOf = (volume: object) => Object.keys(volume).filter((field) => !VOLUME_FIELDS.includes(field))
  const bad = volumes.filter((volume) => typesOf(volume).length > 0)
  if (bad.length === 0) return undefined
  const types = sortedSet(bad.flatMap(typesOf))
  const detail = `${named('volume', bad)} ${plural(bad.length, 'uses', 'use')} ${plural(types.length, 'restricted volume type')} ${quoted(types)}`
  return { reason: 'restricted volume types', detail }
}

const nonRoot: Check = (subject) => {
  const reason = 'runAsNonRoot != true'
  const explicit = offenders(subject, ({ runAsNonRoot }) => (runAsNonRoot === false ? ['false'] : []))
  if (explicit.setters.length > 0) return mustNotSet(reason, explicit, 'securityContext.runAsNonRoot=false')
  const unset = subject.containers.filter(({ securityContext }) => !securityContext?.runAsNonRoot)
  if (subject.spec.securityContext?.runAsNonRoot || unset.length === 0) return undefined
  return { reason, detail: `pod or ${named('container', unset)} must set securityContext.runAsNonRoot=true` }
}

const nonRootUser: Check = (subject) =>
  mustNotSet(
    'runAsUser=0',
    offenders(subject, ({ runAsUser }) => (runAsUser === 0 ? ['0'] : [])),
    'runAsUser=0',
  )

/** The agent refuses other names under `runAsNonRoot`, because an image can give any name the ID 0. */
const nonRootAnnotation: Check = ({ annotations }) => {
  const [user = ''] = annotations[RUN_AS_USER]?.split(':') ?? []
  if (user !== 'root' && !/^0+$/.test(user)) return undefined
  return { reason: 'runAsUser=0', detail: `pod must not set annotation ${RUN_AS_USER} to "${user}"` }
}

const seccomp: Check = (subject) => {
  const explicit = unconfinedSeccomp(subject)
  if (explicit) return explicit
  const unset = subject.containers.filter(({ securityContext }) => !securityContext?.seccompProfile)
  if (subject.spec.securityContext?.seccompProfile || unset.length === 0) return undefined
  const detail = `pod or ${named('container', unset)} must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"`
  return { reason: 'seccompProfile', detail }
}

/** Each with the minor version that introduced it, and the weaker baseline check that it replaces. */
const ADDED: readonly { readonly check: Check; readonly since: number; readonly replaces?: Check }[] = [
  { check: privilegeEscalation, since: 8 },
  { check: capabilities, since: 22, replaces: BASELINE.capabilities },
  { check: volumeTypes, since: 0, replaces: BASELINE.hostPathVolumes },
  { check: nonRoot, since: 0 },
  { check: nonRootUser, since: 23 },
  { check: nonRootAnnotation, since: 0 },
  { check: seccomp, since: 19, replaces: BASELINE.seccomp },
]

/** All checks of the restricted standard in a version, in the order in which failures are reported. */
export function restrictedChecks(minor: number): Check[] {
  const added = ADDED.filter(({ since }) => since <= minor)
  const kept = Object.values(BASELINE).filter((check) => !added.some(({ replaces }) => replaces === check))
  return [...kept, ...added.map(({ check }) => check)]
}

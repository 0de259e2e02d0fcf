/** The checks of the baseline Pod Security Standard, which prevents known privilege escalations. */
import { APPARMOR_ANNOTATION } from '../../../crds/kubernetes/pod/apparmor.ts'
import { SAFE_SYSCTLS } from '../../../crds/kubernetes/pod/sysctls.ts'
import {
  addedCapabilities,
  type Check,
  containersWith,
  type Failure,
  mustNotSet,
  named,
  offenders,
  plural,
  quoted,
  type Subject,
  sortedSet,
  unconfinedType,
} from './check.ts'

const isConfined = (profile: string) => profile === 'runtime/default' || profile.startsWith('localhost/')

const appArmor: Check = (subject) => {
  const { setters, values } = offenders(subject, ({ appArmorProfile }) => unconfinedType(appArmorProfile))
  const annotations = Object.entries(subject.annotations)
    .filter(([key, value]) => key.startsWith(APPARMOR_ANNOTATION) && value !== '' && !isConfined(value))
    .map(([key, value]) => `${key}=${JSON.stringify(value)}`)
    .toSorted()
  const all = {
    setters: annotations.length > 0 ? [...setters, plural(annotations.length, 'annotation')] : setters,
    values: [...values, ...annotations],
  }
  const reason = plural(all.values.length, 'forbidden AppArmor profile')
  return mustNotSet(reason, all, `AppArmor profile type to ${quoted(all.values)}`)
}

const DEFAULT_CAPABILITIES =
  'AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(
    ' ',
  )

const capabilities: Check = (subject) => {
  const detail = addedCapabilities(subject, DEFAULT_CAPABILITIES)
  return detail === undefined ? undefined : { reason: 'non-default capabilities', detail }
}

const hostNamespaces: Check = ({ spec }) => {
  const shared = (['hostNetwork', 'hostPID', 'hostIPC'] as const).filter((field) => spec[field])
  if (shared.length === 0) return undefined
  return { reason: 'host namespaces', detail: shared.map((field) => `${field}=true`).join(', ') }
}

const hostPathVolumes: Check = ({ spec: { volumes = [] } }) => {
  const bad = volumes.filter(({ hostPath }) => hostPath !== undefined)
  return bad.length === 0 ? undefined : { reason: 'hostPath volumes', detail: named('volume', bad) }
}

const hostPorts: Check = (subject) => {
  const bad = containersWith(subject, ({ ports = [] }) =>
    ports.flatMap(({ hostPort }) => (hostPort ? [String(hostPort)] : [])),
  )
  if (bad === undefined) return undefined
  const ports = `${plural(bad.values.length, 'hostPort')} ${bad.values.join(', ')}`
  return { reason: 'hostPort', detail: `${bad.names} ${plural(bad.count, 'uses', 'use')} ${ports}` }
}

/** The agent connects to these hosts from the machine's network. */
const probeHosts: Check = (subject) => {
  if (subject.minor < 34) return undefined
  const containers = subject.containers.toSorted((one, other) => (one.name < other.name ? -1 : 1))
  const bad = containersWith({ ...subject, containers }, ({ livenessProbe, readinessProbe, startupProbe, lifecycle }) =>
    [livenessProbe, readinessProbe, startupProbe, lifecycle?.postStart, lifecycle?.preStop]
      .flatMap((handler) => [handler?.httpGet?.host ?? '', handler?.tcpSocket?.host ?? ''])
      .filter((host) => host !== ''),
  )
  if (bad === undefined) return undefined
  const hosts = `${plural(bad.values.length, 'probe or lifecycle host')} ${quoted(bad.values)}`
  return { reason: 'probe or lifecycle host', detail: `${bad.names} ${plural(bad.count, 'uses', 'use')} ${hosts}` }
}

const privileged: Check = ({ containers }) => {
  const bad = containers.filter(({ securityContext }) => securityContext?.privileged)
  if (bad.length === 0) return undefined
  return { reason: 'privileged', detail: `${named('container', bad)} must not set securityContext.privileged=true` }
}

const procMount: Check = (subject) => {
  const bad = containersWith(subject, ({ securityContext: { procMount = 'Default' } = {} }) =>
    procMount === 'Default' ? [] : [procMount],
  )
  return (
    bad && {
      reason: 'procMount',
      detail: `${bad.names} must not set securityContext.procMount to ${quoted(bad.values)}`,
    }
  )
}

const seLinux: Check = (subject) => {
  const allowed = [
    '',
    'container_t',
    'container_init_t',
    'container_kvm_t',
    ...(subject.minor >= 31 ? ['container_engine_t'] : []),
  ]
  const badType = (type = '') => (allowed.includes(type) ? [] : [type])
  const { setters, values } = offenders(subject, ({ seLinuxOptions: { type, user, role } = {} }) => [
    ...badType(type).map(() => 'type'),
    ...(user ? ['user'] : []),
    ...(role ? ['role'] : []),
  ])
  if (setters.length === 0) return undefined
  const types = offenders(subject, ({ seLinuxOptions }) => badType(seLinuxOptions?.type)).values
  const problems = [
    ...(types.length > 0 ? [`${plural(types.length, 'type')} ${quoted(types)}`] : []),
    ...['user', 'role'].filter((field) => values.includes(field)).map((field) => `${field} may not be set`),
  ]
  const detail = `${setters.join(' and ')} set forbidden securityContext.seLinuxOptions: ${problems.join('; ')}`
  return { reason: 'seLinuxOptions', detail }
}

export function unconfinedSeccomp(subject: Subject): Failure | undefined {
  const bad = offenders(subject, ({ seccompProfile }) => unconfinedType(seccompProfile))
  return mustNotSet('seccompProfile', bad, `securityContext.seccompProfile.type to ${quoted(bad.values)}`)
}

/** Before v1.19 the standard reads annotations instead of the field. */
const seccomp: Check = (subject) => {
  if (subject.minor >= 19) return unconfinedSeccomp(subject)
  const keys = subject.containers.map(({ name }) => `container.seccomp.security.alpha.kubernetes.io/${name}`)
  const bad = sortedSet(
    ['seccomp.security.alpha.kubernetes.io/pod', ...keys].flatMap((key) => {
      const value = subject.annotations[key]
      return value === undefined || value === 'docker/default' || isConfined(value)
        ? []
        : [`${key}=${JSON.stringify(value)}`]
    }),
  )
  if (bad.length === 0) return undefined
  return { reason: 'seccompProfile', detail: `forbidden ${plural(bad.length, 'annotation')} ${bad.join(', ')}` }
}

const sysctls: Check = ({ spec, minor }) => {
  const isSafe = (name: string) => SAFE_SYSCTLS.has(name) && Number(SAFE_SYSCTLS.get(name)) <= minor
  const bad = (spec.securityContext?.sysctls ?? []).map(({ name }) => name).filter((name) => !isSafe(name))
  return bad.length === 0 ? undefined : { reason: 'forbidden sysctls', detail: bad.join(', ') }
}

const hostProcess: Check = (subject) => {
  const bad = offenders(subject, ({ windowsOptions }) => (windowsOptions?.hostProcess ? ['true'] : []))
  return mustNotSet('hostProcess', bad, 'securityContext.windowsOptions.hostProcess=true')
}

/** In the order in which failures are reported. */
export const BASELINE = {
  appArmor,
  capabilities,
  hostNamespaces,
  hostPathVolumes,
  hostPorts,
  probeHosts,
  privileged,
  procMount,
  seLinux,
  seccomp,
  sysctls,
  hostProcess,
}

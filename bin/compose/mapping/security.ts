/** Maps a service's user, privileges and kernel namespaces. Pure. */
import { RUN_AS_USER } from '../../../crds/keys/workloads.ts'
import { matchesSysctl, SAFE_SYSCTLS, sysctlNamespace } from '../../../crds/kubernetes/pod/sysctls.ts'
import {
  type ContainerFields,
  type PodFields,
  type ServiceContext,
  type ServicePart,
  sortedEntries,
} from './context.ts'

type ContainerSecurity = NonNullable<ContainerFields['securityContext']>

const NUMBER = /^\d+$/
const SELINUX_PARTS = ['user', 'role', 'type', 'level']

export function mapSecurity(context: ServiceContext): ServicePart {
  const { service, report } = context
  const { user = '', cap_add: added = [], cap_drop: dropped = [], runtime = 'runc' } = service
  if (runtime !== 'runc') report.refuse('runtime', `${runtime} is not supported; remove the key`)
  const [userName = '', groupName = ''] = user.split(':')
  const isNumeric = NUMBER.test(userName) && (groupName === '' || NUMBER.test(groupName))
  const capabilities = {
    ...(added.length > 0 && { add: added.map(toCapability) }),
    ...(dropped.length > 0 && { drop: dropped.map(toCapability) }),
  }
  const securityContext: ContainerSecurity = {
    ...(isNumeric && { runAsUser: Number(userName) }),
    ...(isNumeric && groupName !== '' && { runAsGroup: Number(groupName) }),
    ...(service.privileged && { privileged: true }),
    ...(service.read_only && { readOnlyRootFilesystem: true }),
    ...(Object.keys(capabilities).length > 0 && { capabilities }),
    ...mapSecurityOptions(context),
  }
  // `user: ${UID:-}:${GID:-}` leaves only the colon, which Docker takes for root.
  const namedUser = [userName || '0', groupName].filter((part) => part !== '').join(':')
  return {
    container: Object.keys(securityContext).length > 0 ? { securityContext } : {},
    pod: { ...mapPodSecurity(context), ...mapNamespaces(context) },
    podAnnotations: user === '' || isNumeric ? {} : { [RUN_AS_USER]: namedUser },
  }
}

function toCapability(name: string): string {
  return name.toUpperCase().replace(/^CAP_/, '')
}

function mapSecurityOptions({ service, report }: ServiceContext): ContainerSecurity {
  const security: ContainerSecurity = {}
  for (const option of service.security_opt ?? []) {
    const [name = ''] = option.split(/[:=]/, 1)
    const mapped = mapSecurityOption(name, option.slice(name.length + 1), security)
    if (mapped === undefined) report.refuse('security_opt', `${option} is not supported; remove it`)
    Object.assign(security, mapped)
  }
  if (!service.privileged || security.allowPrivilegeEscalation === undefined) return security
  report.warn('security_opt', 'no-new-privileges is ignored, because the service is privileged')
  const { allowPrivilegeEscalation: _, ...others } = security
  return others
}

function mapSecurityOption(name: string, value: string, earlier: ContainerSecurity): ContainerSecurity | undefined {
  if (name === 'no-new-privileges') return value === 'false' ? {} : { allowPrivilegeEscalation: false }
  if (name === 'seccomp') return value === 'unconfined' ? { seccompProfile: { type: 'Unconfined' } } : undefined
  if (name === 'apparmor' && value === 'unconfined') return { appArmorProfile: { type: 'Unconfined' } }
  if (name === 'apparmor') return { appArmorProfile: { type: 'Localhost', localhostProfile: value } }
  if (name !== 'label') return undefined
  if (value === 'disable') return { seLinuxOptions: { type: 'spc_t' } }
  const [part = ''] = value.split(':', 1)
  if (!SELINUX_PARTS.includes(part)) return undefined
  return { seLinuxOptions: { ...earlier.seLinuxOptions, [part]: value.slice(part.length + 1) } }
}

function mapPodSecurity(context: ServiceContext): PodFields {
  const { service, report } = context
  const groups = (service.group_add ?? []).map((group) => (group === 'root' ? '0' : group))
  for (const group of groups.filter((name) => !NUMBER.test(name)))
    report.refuse(
      'group_add',
      `the group ${group} must be given by number; "getent group ${group}" in the image prints it`,
    )

  const sysctls = sortedEntries(service.sysctls).flatMap(([name, value]) => {
    const obstacle = findSysctlObstacle(context, name)
    if (obstacle === undefined) return { name, value }
    report.warn('sysctls', `${name} is ignored, so a service that needs it cannot work: ${obstacle}`)
    return []
  })
  const securityContext = {
    ...(groups.length > 0 && { supplementalGroups: groups.map(Number) }),
    ...(sysctls.length > 0 && { sysctls }),
  }
  return Object.keys(securityContext).length > 0 ? { securityContext } : {}
}

/** Why a pod with this sysctl would not start, with the remedy. */
function findSysctlObstacle({ service, extension, fleet }: ServiceContext, name: string): string | undefined {
  const namespace = sysctlNamespace(name)
  const mode = namespace === 'net' ? service.network_mode : service.ipc
  if (namespace === undefined || mode === 'host') return 'it affects the whole machine; set it there, in /etc/sysctl.d'
  if (SAFE_SYSCTLS.has(name)) return undefined
  if (fleet.securityLevel !== 'privileged')
    return `the namespace's Pod Security level "${fleet.securityLevel}" forbids it; an administrator can change the level`
  const machines = extension.machine === undefined ? [...fleet.allowedSysctls.keys()] : [extension.machine]
  const refusing = machines.filter(
    (machine) => !fleet.allowedSysctls.get(machine)?.some((pattern) => matchesSysctl(pattern, name)),
  )
  if (machines.length > 0 && refusing.length === 0) return undefined
  return `start the agent of ${refusing.join(', ') || 'each machine'} with "--allowed-unsafe-sysctls ${name}", and apply again`
}

function mapNamespaces({ service, report }: ServiceContext): PodFields {
  for (const key of ['pid', 'ipc'] as const)
    if (service[key]?.includes(':'))
      report.refuse(key, 'services cannot share a namespace; run both programs in one service, or remove the key')
  return { ...(service.pid === 'host' && { hostPID: true }), ...(service.ipc === 'host' && { hostIPC: true }) }
}

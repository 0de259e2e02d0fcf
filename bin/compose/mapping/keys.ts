/** How each key of the Compose specification is treated. The reference page is generated from this table. */
import type { SubjectKind } from './findings.ts'

export interface KeyRule {
  /** Dotted paths. If a key of a nested object is listed, all of that object's keys must be. */
  readonly keys: readonly string[]
  readonly treatment: 'honored' | 'warning' | 'refused'
  /** For a warning, what happens instead. For a refusal, the remedy. */
  readonly text: string
}

const rule =
  (treatment: KeyRule['treatment']) =>
  (keys: string, text: string): KeyRule => ({ keys: keys.split(' '), treatment, text })
const honored = rule('honored')
const warning = rule('warning')
const refused = rule('refused')

/** Expands to the keys of a nested object. */
function nested(parent: string, keys: string): string {
  return keys
    .split(' ')
    .map((key) => `${parent}.${key}`)
    .join(' ')
}

const USE_A_SERVICE = 'run it as a service, and depend on that with "condition: service_completed_successfully"'
const NO_MODELS = 'run the model server as a service'
const NO_LABELS = 'objects get only the labels of the project'

const PROCESS_RULES: readonly KeyRule[] = [
  honored('extends env_file label_file profiles', 'resolved by Compose'),
  honored(
    'image build platform pull_policy pull_refresh_after',
    'a tag keeps its digest until the pull policy or a pull renews it',
  ),
  honored('entrypoint command working_dir tty stdin_open init', 'as in Docker'),
  honored('environment', 'a Secret'),
  honored('user group_add', '`group_add` takes only numbers'),
  honored('stop_signal stop_grace_period', 'as in Docker'),
  honored(
    `post_start pre_stop ${nested('post_start', 'command working_dir')} ${nested('pre_stop', 'command working_dir')}`,
    'lifecycle hooks; several hooks, or a `working_dir`, need `sh` in the image',
  ),
  honored(
    `healthcheck ${nested('healthcheck', 'test disable interval timeout retries start_period')}`,
    'the readiness probe',
  ),
  honored('healthcheck.start_interval', 'a starting container is always checked at short intervals'),
  honored(`depends_on ${nested('depends_on', 'condition required restart')}`, 'the order of the apply'),
  honored(
    `restart deploy ${nested('deploy', 'restart_policy restart_policy.condition restart_policy.max_attempts')}`,
    'as in Docker; also selects the kind of workload',
  ),
  honored(`scale ${nested('deploy', 'replicas mode')}`, 'replicas; a mode other than `replicated` causes a warning'),
  honored(nested('deploy', 'update_config update_config.order update_config.parallelism'), "a Deployment's strategy"),
  honored('annotations', 'annotations of the pod'),
  honored('attach develop', 'they affect only `docker compose up` and `watch` on your host'),
  warning('labels deploy.labels', 'no program on the fleet reads them; for a proxy\'s routes, use "x-flotilla"'),
  warning('logging', 'the machine keeps 50 MiB of logs for each container; read them with "flotilla logs"'),
  warning(nested('deploy.restart_policy', 'delay window'), 'restarts back off exponentially'),
  warning(
    `deploy.rollback_config ${nested('deploy.update_config', 'delay failure_action monitor max_failure_ratio')}`,
    'to revert a failed update, apply with --atomic',
  ),
  warning('deploy.placement', 'to choose a machine, set "x-flotilla.machine"'),
  refused(
    `${nested('post_start', 'user privileged environment')} ${nested('pre_stop', 'user privileged environment')}`,
    "a hook has the user and environment of its container; remove the key, or set it in the hook's command",
  ),
  refused('pre_start', USE_A_SERVICE),
  refused('provider', "create the resource yourself, and put its address in the service's environment"),
  refused('models', NO_MODELS),
]

const RESOURCE_RULES: readonly KeyRule[] = [
  honored(
    `cpus cpu_quota cpu_period mem_limit ${nested('deploy', 'resources resources.limits')} ${nested('deploy.resources.limits', 'cpus memory')}`,
    'limits, which reserve nothing',
  ),
  honored(
    `mem_reservation deploy.resources.reservations ${nested('deploy.resources.reservations', 'cpus memory')}`,
    'requests, which the scheduler reserves',
  ),
  honored('privileged read_only cap_add cap_drop', 'as in Docker'),
  honored('security_opt', '`no-new-privileges`, `apparmor`, `label` and `seccomp=unconfined`; others are refused'),
  honored(
    'sysctls',
    'those that are safe in Kubernetes, or that the agents and the namespace allow; others cause a warning',
  ),
  honored('pid ipc', '`host`; the namespace of another container is refused'),
  honored('runtime', 'only `runc`'),
  honored('devices', '`/dev/net/tun`; others only with `privileged: true`'),
  warning('ulimits', "containers get the limits of the machine's Docker"),
  warning(
    'pids_limit deploy.resources.limits.pids',
    'every container is limited to 16384 processes, or fewer on a small machine',
  ),
  warning(
    'cpu_shares cpu_count cpu_percent cpuset cpu_rt_period cpu_rt_runtime',
    'use "cpus" or "deploy.resources.reservations.cpus"',
  ),
  warning('memswap_limit mem_swappiness', 'a container with a memory limit does not swap'),
  warning('oom_kill_disable oom_score_adj', 'to protect a service, set "mem_reservation"'),
  warning('blkio_config storage_opt', 'disk use is not limited'),
  warning('cgroup cgroup_parent uts userns_mode isolation', "containers get the defaults of the machine's Docker"),
  refused('device_cgroup_rules', 'use "privileged: true", which allows all devices'),
  refused(
    'gpus deploy.resources.reservations.devices deploy.resources.reservations.generic_resources',
    'pods cannot reserve devices; remove the key, or run the service as a Unit',
  ),
  refused('use_api_socket', 'mount /var/run/docker.sock instead'),
  refused('credential_spec', 'it applies only to Windows; remove it'),
]

const NETWORK_RULES: readonly KeyRule[] = [
  honored(`ports ${nested('ports', 'target published host_ip protocol app_protocol name mode')}`, 'see Ports'),
  honored('expose', 'ports of the container'),
  honored('container_name hostname links networks networks.aliases', 'DNS names and NetworkPolicies'),
  honored('network_mode', '`host`, `none` and `bridge`; the network of another container is refused'),
  honored('extra_hosts dns_search dns_opt', '`host-gateway` causes a warning'),
  warning('dns', 'the cluster DNS forwards to the name servers of the machine'),
  warning('domainname', 'put the full name in "hostname"'),
  warning('external_links', 'a service of another project has the name SERVICE.PROJECT'),
  warning('deploy.endpoint_mode', 'the name of a service always resolves to one virtual address, as with "vip"'),
  warning(
    `mac_address ${nested('networks', 'ipv4_address ipv6_address link_local_ips mac_address')}`,
    'a pod gets a new address at every start; connect to it by name',
  ),
  warning(nested('networks', 'interface_name driver_opts priority gw_priority'), 'a pod has one network interface'),
]

const STORAGE_RULES: readonly KeyRule[] = [
  honored(
    `volumes volumes_from ${nested('volumes', 'type source target read_only volume volume.nocopy volume.subpath')}`,
    'see Volumes and files; types other than `volume`, `bind` and `tmpfs` are refused',
  ),
  honored(nested('volumes', 'bind bind.create_host_path bind.propagation'), 'as in Docker'),
  honored(nested('volumes', 'consistency bind.selinux'), "they apply only to your own host's files"),
  honored('tmpfs shm_size volumes.tmpfs volumes.tmpfs.size volumes.tmpfs.mode', 'as in Docker'),
  honored(
    `secrets configs ${nested('secrets', 'source target uid gid mode')} ${nested('configs', 'source target uid gid mode')}`,
    'read-only files; as in Compose, `uid`, `gid` and `mode` do not apply to a `file`',
  ),
  warning('volumes.bind.recursive', 'mounts below the path are included'),
  warning('volumes.volume.labels', NO_LABELS),
  refused('volumes.image', "copy the files into the service's own image"),
]

const FILE_RULES: readonly KeyRule[] = [
  honored('name external', 'an external one is the key NAME of an existing Secret NAME'),
  warning('labels', NO_LABELS),
  refused('template_driver', 'render the file yourself, and name it in "file"'),
]

export const KEY_RULES: Readonly<Record<SubjectKind, readonly KeyRule[]>> = {
  project: [
    honored('name services volumes networks secrets configs', 'the project is a namespace'),
    honored('include version', 'resolved by Compose'),
    refused('models', NO_MODELS),
  ],
  service: [...PROCESS_RULES, ...RESOURCE_RULES, ...NETWORK_RULES, ...STORAGE_RULES],
  volume: [
    honored('name external', 'the name of the claim; an external one must exist'),
    honored('driver driver_opts', '`local`, with NFS, `bind` or `tmpfs` options; others are refused'),
    warning('labels', NO_LABELS),
  ],
  network: [
    honored('name external internal attachable', 'NetworkPolicies'),
    honored('driver enable_ipv4', '`bridge` and `overlay`; others are refused'),
    warning('ipam driver_opts enable_ipv6', 'all pods are in the IPv4 pod network of the fleet'),
    warning('labels', NO_LABELS),
  ],
  secret: [
    honored('file environment', 'a Secret'),
    ...FILE_RULES,
    refused('driver driver_opts', 'use "file" or "environment"'),
  ],
  config: [honored('file environment content', 'a Secret'), ...FILE_RULES],
}

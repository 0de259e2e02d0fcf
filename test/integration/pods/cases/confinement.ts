/** A container's user, privileges, limits and namespaces. */
import { readFileSync, readlinkSync } from 'node:fs'
import { hostname } from 'node:os'
import { BUSYBOX } from '../../../support/pods/dockerd.ts'
import { type Case, COMPANION, type Container, ENTRY_IMAGE } from './case.ts'

const may = (securityContext: Container['securityContext'], more: Partial<Container> = {}) => ({
  container: { securityContext, ...more },
})
const status = (field: string) => `grep ${field} /proc/self/status | cut -f 2`
/** Root's capabilities. If the host lacks one, no container can have them all. */
const ofRoot = /^CapBnd:\t(\w+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? ''
const QUOTA = 'cd /sys/fs/cgroup; cat cpu/cpu.cfs_quota_us 2>/dev/null || cat cpu.max'
const WHO = ['sh', '-c', 'echo $(id -u) $(id -g)']

export const CONFINEMENT: Readonly<Record<string, Case>> = {
  'runAsUser and runAsGroup of the container': {
    ...may({ runAsUser: 1000, runAsGroup: 3000 }),
    script: 'id -u; id -g',
    output: '1000\n3000\n',
  },
  "the pod's user, with supplemental groups": {
    pod: { securityContext: { runAsUser: 1000, runAsGroup: 3000, supplementalGroups: [4000], fsGroup: 5000 } },
    script: 'echo $(id -u) $(id -G)',
    output: '1000 3000 4000 5000\n',
  },
  "the container's user overrides the pod's": {
    container: { securityContext: { runAsUser: 7 } },
    pod: { securityContext: { runAsUser: 1000 } },
    script: 'id -u',
    output: '7\n',
  },
  'the user of the image': { container: { image: ENTRY_IMAGE, command: WHO }, output: '1234 0\n' },
  'the user of the image in another group': {
    ...may({ runAsGroup: 3000 }, { image: ENTRY_IMAGE, command: WHO }),
    output: '1234 3000\n',
  },
  'runAsNonRoot where the image is not root': {
    ...may({ runAsNonRoot: true }, { image: ENTRY_IMAGE, command: WHO }),
    output: '1234 0\n',
  },
  'runAsNonRoot where the image is root': {
    ...may({ runAsNonRoot: true }),
    output: 'CreateContainerConfigError: container has runAsNonRoot and image will run as root',
  },
  'default capabilities': { script: status('CapEff'), output: '00000000a80425fb\n' },
  'no capability': {
    ...may({ capabilities: { drop: ['ALL'] } }),
    script: status('CapEff'),
    output: '0000000000000000\n',
  },
  'one capability': {
    ...may({ capabilities: { drop: ['ALL'], add: ['NET_BIND_SERVICE'] } }),
    script: status('CapEff'),
    output: '0000000000000400\n',
  },
  'an added capability': {
    ...may({ capabilities: { add: ['NET_ADMIN'] } }),
    script: status('CapEff'),
    output: '00000000a80435fb\n',
  },
  ...(ofRoot.endsWith('1ffffffffff') && {
    'a privileged container has all capabilities and devices': {
      ...may({ privileged: true }),
      script: `${status('CapEff')}; [ -e /dev/kmsg ] && echo kmsg`,
      output: `${ofRoot}\nkmsg\n`,
    },
  }),
  'privilege escalation is disabled': {
    ...may({ allowPrivilegeEscalation: false }),
    script: status('NoNewPrivs'),
    output: '1\n',
  },
  'the default seccomp profile': {
    ...may({ seccompProfile: { type: 'RuntimeDefault' } }),
    script: status('Seccomp:'),
    output: '2\n',
  },
  'unconfined seccomp': {
    ...may({ seccompProfile: { type: 'Unconfined' } }),
    script: status('Seccomp:'),
    output: '0\n',
  },
  'Localhost seccomp profiles are not supported': {
    ...may({ seccompProfile: { type: 'Localhost', localhostProfile: 'x.json' } }),
    output: 'CreateContainerConfigError: seccompProfile of type Localhost is not supported yet',
  },
  'a read-only root file system': {
    ...may({ readOnlyRootFilesystem: true }),
    script: 'touch /x 2>&1; echo x > /dev/termination-log && echo but this',
    output: /Read-only file system\nbut this\n/,
  },
  'limits are applied to the cgroup': {
    container: { resources: { requests: { cpu: '250m' }, limits: { cpu: '500m', memory: '32Mi' } } },
    script:
      'cd /sys/fs/cgroup; cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.shares pids/pids.max 2>/dev/null || cat memory.max cpu.max pids.max',
    output: /^33554432\n50000( 100000)?\n(256\n)?16384\n$/,
  },
  'a CPU limit above the core count': {
    container: { resources: { requests: { cpu: '10m' }, limits: { cpu: '1000' } } },
    script: QUOTA,
    output: /^100000000\b/,
  },
  'a CPU limit below the smallest quota': {
    container: { resources: { limits: { cpu: '5m' } } },
    script: QUOTA,
    output: /^1000\b/,
  },
  'requests and limits beyond what the kernel accepts': {
    container: { resources: { requests: { cpu: '300', memory: '1' }, limits: { cpu: '1E', memory: '8E' } } },
    script: 'echo runs',
    output: 'runs\n',
  },
  'a pod sysctl': {
    pod: { securityContext: { sysctls: [{ name: 'net.ipv4.ip_unprivileged_port_start', value: '80' }] } },
    script: 'cat /proc/sys/net/ipv4/ip_unprivileged_port_start',
    output: '80\n',
  },
}

const pause = { name: COMPANION, image: BUSYBOX, command: ['sh', '-c', 'exec sleep 1234'] } as Container

export const SURROUNDINGS: Readonly<Record<string, Case>> = {
  'the host name is the pod name': {
    pod: {},
    script: 'hostname; hostname -i | wc -w',
    output: /^surroundings-\d+\n1\n$/,
  },
  'hostname and subdomain': {
    pod: { hostname: 'web', subdomain: 'sites' },
    script: 'hostname; cat /etc/hostname; hostname -f',
    output: 'web\nweb\nweb.sites.default.svc.cluster.local\n',
  },
  'the FQDN as host name': {
    pod: { hostname: 'web', subdomain: 'sites', setHostnameAsFQDN: true },
    script: 'hostname',
    output: 'web.sites.default.svc.cluster.local\n',
  },
  'host aliases': {
    pod: { hostAliases: [{ ip: '10.1.2.3', hostnames: ['a.example', 'b.example'] }] },
    script: 'grep -c "^10.1.2.3.*[ab].example" /etc/hosts; ping -c 1 -W 1 b.example | head -n 1',
    output: /^[12]\nPING b.example \(10.1.2.3\)/,
  },
  'DNS configuration': {
    pod: {
      dnsPolicy: 'None',
      dnsConfig: { nameservers: ['10.1.2.3'], searches: ['a.example'], options: [{ name: 'ndots', value: '2' }] },
    },
    script: 'cat /etc/resolv.conf',
    output: 'search a.example\nnameserver 10.1.2.3\noptions ndots:2\n',
  },
  'containers of a pod share an address': {
    pod: {
      containers: [{ ...pause, command: ['sh', '-c', 'exec httpd -f -p 127.0.0.1:8080 -h /etc'] }],
    },
    script: 'until wget -q -O - http://127.0.0.1:8080/hostname; do sleep 0.1; done',
    output: /surroundings-\d+\n$/,
  },
  'a private PID namespace': {
    pod: { containers: [pause] },
    script: 'ps | grep -c "sleep 123[4]"; echo $$$$',
    output: '0\n1\n',
  },
  'a PID namespace shared within the pod': {
    pod: { shareProcessNamespace: true, containers: [pause] },
    script: 'until ps | grep -q "sleep 123[4]"; do sleep 0.1; done; [ $$$$ -gt 1 ] && echo all',
    output: 'all\n',
  },
  'the host PID namespace': {
    pod: { hostPID: true },
    script: '[ $$$$ -gt 1 ] && ps | grep -c "[d]ockerd --host\\|[d]ockerd.*--host"',
    output: /^[1-9]/,
  },
  'the host network and host name': {
    pod: { hostNetwork: true },
    script: 'hostname; ip link show dev flotilla-pods > /dev/null && echo network',
    output: `${hostname()}\nnetwork\n`,
  },
  'the host IPC namespace': {
    pod: { hostIPC: true },
    script: 'readlink /proc/self/ns/ipc',
    output: `${readlinkSync('/proc/self/ns/ipc')}\n`,
  },
}

/** Which names resolve, and who can reach which port. Each service responds with its name and the port. */
import { PROBE_IMAGE, type Probe, type ProbedProject, STRANGER } from '../probe.ts'

const COMPOSE_FILE = `
x-common: &common
  image: ${PROBE_IMAGE}
  healthcheck: { test: 'nc 127.0.0.1 9090 </dev/null', interval: 1s, retries: 60 }
services:
  web:
    <<: *common
    environment: { NAME: web }
    networks: [front]
    ports: ['18080:8080', '127.0.0.1:19090:9090']
    extra_hosts: ['legacy.example.com:127.0.0.1']
  api_server:
    <<: *common
    container_name: shop_api
    environment: { NAME: api }
    networks:
      front: { aliases: [api.internal, api-alias] }
      back:
  db:
    <<: *common
    hostname: database
    environment: { NAME: db }
    networks: [back]
    expose: ['8080']
  tool:
    <<: *common
    environment: { NAME: tool }
    ports: ['127.0.0.1:18081:8080']
networks:
  front:
  back: { internal: true }
`

const UNREACHABLE = 'unreachable'

function probeConnection(name: string, service: string, target: string, expected: string): Probe {
  return { name, service, script: `connect ${target}`, expected }
}

const NAME_PROBES: readonly Probe[] = [
  probeConnection('a service that declares no port', 'web', 'api_server 8080', 'api:8080'),
  probeConnection('container_name', 'web', 'shop_api 8080', 'api:8080'),
  probeConnection('an alias', 'web', 'api-alias 8080', 'api:8080'),
  probeConnection('an alias with dots', 'web', 'api.internal 8080', 'api:8080'),
  probeConnection("another service's hostname", 'api_server', 'database 8080', 'db:8080'),
  probeConnection("a service's own name", 'db', 'db 8080', 'db:8080'),
  probeConnection('extra_hosts', 'web', 'legacy.example.com 8080', 'web:8080'),
  probeConnection('the name that Compose gives a container', 'api_server', 'networks-db-1 8080', 'db:8080'),
  probeConnection('a name of the project, from outside it', STRANGER, 'shop_api 8080', UNREACHABLE),
  {
    name: "a name resolves to the container's address",
    service: 'api_server',
    script: `ping -c 1 -W 1 web | grep -c "^PING web ($web_address)"`,
    expected: '1',
    acceptedDifference: { onFlotilla: '0', reason: 'a name has a stable address, which outlives the pod' },
  },
  {
    name: 'a name answers a ping',
    service: 'api_server',
    script: "ping -c 1 -W 5 web | grep -c 'bytes from'",
    expected: '1',
  },
  {
    name: "a service's own name is an address that it can listen on",
    service: 'web',
    script: `ping -c 1 -W 1 web | grep -c "^PING web ($web_address)"`,
    expected: '1',
  },
  {
    name: 'the name of a service on another network',
    service: 'web',
    script: "ping -c 1 -W 1 db 2>&1 | grep -c '^PING db'",
    expected: '0',
    acceptedDifference: { onFlotilla: '1', reason: 'names belong to the namespace; the connection is still denied' },
  },
]

const ISOLATION_PROBES: readonly Probe[] = [
  probeConnection('a port that is not exposed', 'api_server', 'db 9090', 'db:9090'),
  probeConnection('the container port of a published port', 'api_server', 'web 8080', 'web:8080'),
  probeConnection('the host port is not open on the container', 'api_server', 'web 18080', UNREACHABLE),
  probeConnection('across a shared network, by address', 'api_server', '$db_address 8080', 'db:8080'),
  probeConnection('across networks, by name', 'web', 'db 8080', UNREACHABLE),
  probeConnection('across networks, by address', 'web', '$db_address 8080', UNREACHABLE),
  probeConnection('from the default network to another', 'tool', '$db_address 8080', UNREACHABLE),
  probeConnection('from another network to the default one', 'web', '$tool_address 9090', UNREACHABLE),
  probeConnection('from outside the project', STRANGER, '$db_address 8080', UNREACHABLE),
  probeConnection('from outside the project to the default network', STRANGER, '$tool_address 9090', UNREACHABLE),
  probeConnection('from outside the project to a 127.0.0.1 port', STRANGER, '$web_address 9090', UNREACHABLE),
]

function probeFromHost(name: string, from: NonNullable<Probe['from']>, target: string, expected: string): Probe {
  return { ...probeConnection(name, 'web', target, expected), from }
}

const PUBLISHED_PORT_PROBES: readonly Probe[] = [
  probeFromHost('a published port, from another host', 'another host', '$host_address 18080', 'web:8080'),
  probeFromHost("a published port, at the host's address", 'its host', '$host_address 18080', 'web:8080'),
  {
    ...probeFromHost('a published port, at 127.0.0.1', 'its host', '127.0.0.1 18080', 'web:8080'),
    acceptedDifference: { onFlotilla: UNREACHABLE, reason: "a LoadBalancer opens only the machines' own addresses" },
  },
  probeFromHost('a 127.0.0.1 port, from its host', 'its host', '127.0.0.1 19090', 'web:9090'),
  probeFromHost("a 127.0.0.1 port, at the host's address", 'its host', '$host_address 19090', UNREACHABLE),
  probeFromHost('a 127.0.0.1 port, from another host', 'another host', '$host_address 19090', UNREACHABLE),
  probeFromHost('a port that is not published', 'another host', '$host_address 8080', UNREACHABLE),
  probeConnection('a published port, from outside the project', STRANGER, '$host_address 18080', 'web:8080'),
  {
    name: 'a service with only a 127.0.0.1 port',
    service: 'tool',
    from: 'its host',
    script: 'connect 127.0.0.1 18081',
    expected: 'tool:8080',
  },
  probeConnection('an internal network has no way out', 'db', '$host_address 18080', UNREACHABLE),
]

export const NETWORKS: ProbedProject = {
  name: 'networks',
  // A port on 127.0.0.1 is a host port.
  podSecurityLevel: 'privileged',
  files: { 'compose.yaml': COMPOSE_FILE },
  services: ['web', 'db', 'tool'],
  probes: [...NAME_PROBES, ...ISOLATION_PROBES, ...PUBLISHED_PORT_PROBES],
}

/** The order in which services start, health checks, and the init process. */
import { CHECKED_IMAGE, PROBE_IMAGE, type ProbedProject } from '../probe.ts'

const COMPOSE_FILE = `
x-logged: &logged
  image: ${PROBE_IMAGE}
  entrypoint: [sh, /start.sh]
  volumes: ['log:/log', './start.sh:/start.sh:ro']
services:
  web:
    <<: *logged
    environment: { NAME: web }
    depends_on:
      migrate: { condition: service_completed_successfully }
  migrate:
    <<: *logged
    environment: { NAME: migrate }
    depends_on:
      cache: { condition: service_healthy }
  cache:
    <<: *logged
    image: ${CHECKED_IMAGE}
    environment: { NAME: cache }
    depends_on:
      db: { condition: service_healthy }
  db:
    <<: *logged
    environment: { NAME: db, READY_FILE: /tmp/ready }
    healthcheck:
      test: test -e $$READY_FILE || { echo >>/tmp/failed; false; }
      interval: 1s
      retries: 2
      start_period: 60s
  unchecked:
    image: ${CHECKED_IMAGE}
    healthcheck: { disable: true }
    entrypoint: [sleep, '86400']
    stop_grace_period: 1s
  with-init:
    image: ${PROBE_IMAGE}
    entrypoint: [sleep, '86400']
    init: true
volumes:
  log:
`

/** Each service takes longer to become ready than the next would take to start. */
const START = `echo "$NAME started" >>/log/order
if [ $NAME != web ]; then
  sleep 3
  echo "$NAME ready" >>/log/order
fi
[ $NAME != migrate ] || exit 0
touch /tmp/ready
exec /bin/app
`

/** `sleep` reaps no children, so the orphan stays a zombie unless there is an init process. */
const COUNT_ZOMBIES = `(/bin/sleep 0.2 &); sleep 2; cat /proc/[0-9]*/stat 2>/dev/null | grep -c ') Z '`

const FAIL_HEALTH_CHECK = `rm -f /tmp/ready; : >/tmp/failed
until [ "$(wc -l </tmp/failed)" -ge 5 ]; do sleep 0.5; done
connect db 8080; touch /tmp/ready`

export const STARTUP: ProbedProject = {
  name: 'startup',
  files: { 'compose.yaml': COMPOSE_FILE, 'start.sh': START },
  services: [],
  probes: [
    {
      name: "depends_on waits for a health check, the image's HEALTHCHECK and a task",
      service: 'web',
      script: 'cat /log/order',
      expected: 'db started\ndb ready\ncache started\ncache ready\nmigrate started\nmigrate ready\nweb started',
    },
    {
      name: 'an unhealthy container keeps running and keeps its name',
      service: 'db',
      script: FAIL_HEALTH_CHECK,
      expected: 'db:8080',
    },
    {
      name: "a service is up without the image's HEALTHCHECK if that is disabled",
      service: 'unchecked',
      script: 'test -e /tmp/ready || echo not ready',
      expected: 'not ready',
    },
    { name: 'without init, an orphan stays a zombie', service: 'unchecked', script: COUNT_ZOMBIES, expected: '1' },
    { name: 'init reaps orphans', service: 'with-init', script: COUNT_ZOMBIES, expected: '0' },
    {
      name: 'the name of the init process',
      service: 'with-init',
      script: 'cat /proc/1/comm',
      expected: 'docker-init',
    },
  ],
}

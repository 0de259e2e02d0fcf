/** The mapping of a service's process, workload kind and keys. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KEY_RULES } from '../../../../bin/compose/mapping/keys.ts'
import { findSubstitutedWords } from '../../../../bin/compose/substitutions.ts'
import { IMAGE_HEALTH_CHECK, RESTART_POLICY, RUN_AS_USER } from '../../../../crds/keys/workloads.ts'
import { expandVariables } from '../../../../node-agent/pods/container-options.ts'
import { assertMessages, map } from './mapped-project.ts'

const test = suite('Compose services')

test('the container receives its arguments and environment literally', () => {
  const words = ['$(HOME)', '$$', 'a$b']
  const mapped = map({ web: { entrypoint: ['sh'], command: words, environment: { PRICE: '$5', UNSET: null } } })
  const { command, args, envFrom } = mapped.container('web')
  assert.equal(command, ['sh'])
  assert.equal(
    args.map((word: string) => expandVariables(word, () => 'expanded')),
    words,
  )
  assert.equal(mapped.secret(envFrom[0].secretRef.name), { PRICE: '$5' })
})

test('an empty entrypoint makes the command the program', () => {
  const { command, args } = map({ web: { entrypoint: [], command: ['run'] } }).container('web')
  assert.equal([command, args], [['run'], undefined])
  assertMessages(map({ web: { entrypoint: [''] } }).refusals, /^service web: entrypoint: .* add "command"/)
})

test('a variable whose name cannot be the key of a Secret is still set', () => {
  const mapped = map({ web: { environment: { 'Logging:Level': 'debug' } } })
  const [{ name, valueFrom }] = mapped.container('web').env
  assert.is(name, 'Logging:Level')
  assert.is(mapped.secret(valueFrom.secretKeyRef.name)[valueFrom.secretKeyRef.key], 'debug')
})

test('a password is only in the Secret, even if a command or health check contains it', () => {
  const password = 'correct-horse'
  const service = {
    environment: { PASSWORD: password },
    command: ['serve', `--password=${password}`],
    healthcheck: { test: ['CMD-SHELL', `ping -a ${password}`] },
  }
  const substitutedWords = new Map([['db', findSubstitutedWords(service, undefined)]])
  const mapped = map({ db: service }, { substitutedWords })
  assert.not.match(JSON.stringify(mapped), password)
  const { args, envFrom } = mapped.container('db')
  const environment = mapped.secret(envFrom[0].secretRef.name)
  assert.is(
    expandVariables(args[1], (name) => environment[name]),
    `--password=${password}`,
  )
})

test('a part of a value is hidden even at the position of a literal word', () => {
  const words = findSubstitutedWords({ command: ['$0', '-p', 'hunter', '-v'] }, { command: ['$$0', '$FLAGS', '-v'] })
  assert.equal([...words], ['-p', 'hunter', '-v'])
})

test('hooks hide their variables, and one without a shell warns if the agents cannot', () => {
  const hooks = (value: string) => ({
    post_start: [{ command: ['login', value] }],
    pre_stop: [{ command: ['logout', value] }, { command: ['sync'] }],
  })
  const web = hooks("hunter's")
  const substitutedWords = new Map([['web', findSubstitutedWords(web, hooks('$URL'))]])
  const mapped = map({ web }, { substitutedWords })
  assert.not.match(JSON.stringify(mapped), 'hunter')
  assert.equal(mapped.container('web').lifecycle.postStart.exec.command, ['login', '$(FLOTILLA_POST_START_1)'])
  const { warnings } = map({ web }, { substitutedWords, fleet: { expandsSecretArguments: false } })
  assertMessages(warnings, /post_start: .*flotilla upgrade/)
})

test('only the service that changed gets another template', () => {
  const db = { environment: { A: '1', B: '2' }, volumes: [{ type: 'volume', source: 'data', target: '/data' }] }
  const before = map({ db, web: { environment: { A: '1' } } })
  const after = map({
    web: { environment: { A: '2' } },
    backup: { links: ['db:database'], volumes: db.volumes, 'x-flotilla': { host: 'a.example', port: 80 } },
    db: { ...db, environment: { B: '2', A: '1' }, 'x-flotilla': { host: 'b.example', port: 80 } },
  })
  assert.equal(after.template('db'), before.template('db'))
  assert.not.equal(after.template('web'), before.template('web'))
})

test('a task is a Job, and a server is not', () => {
  const mapped = map({
    migrate: { restart: undefined },
    once: { restart: 'no' },
    retry: { restart: 'on-failure:3' },
    server: { restart: 'on-failure', ports: [{ target: 80, published: '8080' }] },
    web: {
      depends_on: {
        migrate: { condition: 'service_completed_successfully' },
        inactive: { condition: 'service_started', required: false },
      },
    },
  })
  assert.equal(mapped.names('Job'), ['migrate', 'once', 'retry'])
  assert.equal(mapped.names('Deployment'), ['server', 'web'])
  assert.equal([mapped.workload('once').spec.backoffLimit, mapped.template('once').spec.restartPolicy], [0, 'Never'])
  assert.equal(mapped.services.at(-1)?.dependsOn, [
    { service: 'migrate', condition: 'service_completed_successfully', restart: false, required: true },
  ])
})

test('only a policy that the pod cannot express changes its template', () => {
  const services = {
    always: { restart: 'unless-stopped' },
    once: { restart: 'no' },
    retry: { restart: 'on-failure:3' },
    seed: { restart: undefined },
    web: { expose: ['80'], restart: undefined },
  }
  const policies = (mapped: ReturnType<typeof map>) =>
    Object.keys(services).map((name) => mapped.template(name).metadata.annotations[RESTART_POLICY])
  const current = map(services)
  assert.equal(policies(current), [undefined, undefined, 'on-failure:3', 'no', 'no'])
  assert.is(current.workload('retry').spec.backoffLimit, 0)
  assertMessages(current.warnings, /^service web: restart: not set/)

  const legacy = map(services, { fleet: { honorsRestartPolicies: false } })
  assert.equal(policies(legacy).filter(Boolean), [])
  assert.is(legacy.workload('retry').spec.backoffLimit, 3)
  assertMessages(legacy.warnings, /^services retry, seed, web: restart: until the fleet is upgraded/)
})

test('dependencies come first', () => {
  const after = (name: string) => ({ depends_on: { [name]: { condition: 'service_started' } } })
  const { services } = map({ a: after('b'), b: after('c'), c: {} })
  assert.equal(
    services.map(({ name }) => name),
    ['c', 'b', 'a'],
  )
})

test("a health check is a readiness probe with Docker's defaults, and the image's check applies without one", () => {
  const mapped = map({
    own: { healthcheck: { test: ['CMD', 'check', '$A'], interval: '1m30s', start_period: '1.5s' } },
    image: { healthcheck: { retries: 9 } },
    none: { healthcheck: { disable: true } },
  })
  const { readinessProbe, livenessProbe } = mapped.container('own')
  const exec = { command: ['check', '$A'] }
  assert.equal(readinessProbe, { exec, periodSeconds: 90, timeoutSeconds: 30, failureThreshold: 3 })
  assert.is(livenessProbe, undefined)
  assert.equal(
    ['own', 'image', 'none'].map((name) => mapped.template(name).metadata.annotations[IMAGE_HEALTH_CHECK]),
    ['{"startPeriodSeconds":2}', '{"failureThreshold":9}', undefined],
  )
})

test('a user is passed by number or by name', () => {
  const mapped = map({ numeric: { user: '1000:50' }, named: { user: '1000:staff' } })
  assert.equal(mapped.container('numeric').securityContext, { runAsUser: 1000, runAsGroup: 50 })
  assert.is(mapped.container('named').securityContext, undefined)
  assert.is(mapped.template('named').metadata.annotations[RUN_AS_USER], '1000:staff')
})

test('a limit reserves nothing', () => {
  const service = { cpus: 0.5, mem_limit: '536870912', deploy: { resources: { reservations: { memory: '1048576' } } } }
  assert.equal(map({ web: service }).container('web').resources, {
    limits: { cpu: '500m', memory: '512Mi' },
    requests: { cpu: '0', memory: '1Mi' },
  })
})

test('keys that are not honored are named, once for all services', () => {
  const logging = { driver: 'json-file' }
  const mapped = map({
    a: { logging, future_key: 1, 'x-mine': 1, oom_kill_disable: false, deploy: { placement: {} } },
    b: { logging, gpus: [{ count: -1 }], networks: { default: { ipv4_address: '10.0.0.2' } } },
  })
  assertMessages(mapped.warnings, /^services a, b: logging: ignored/, /^service b: networks.ipv4_address: ignored/)
  assertMessages(mapped.refusals, /^service a: future_key: unknown/, /^service b: gpus: not supported/)
})

test('the table lists each key once, and the parent of each nested key', () => {
  for (const rules of Object.values(KEY_RULES)) {
    const keys = rules.flatMap((rule) => rule.keys)
    assert.equal(keys, [...new Set(keys)])
    const parents = keys.filter((key) => key.includes('.')).map((key) => key.slice(0, key.lastIndexOf('.')))
    assert.equal(
      parents.filter((parent) => !keys.includes(parent)),
      [],
    )
  }
})

test('an unset variable causes a warning, and a mistyped extension and colliding names are refused', () => {
  assertMessages(map({ web: {} }, { unsetVariables: ['TAG'] }).warnings, /TAG.*add "TAG=" to .env/)
  assertMessages(map({ web: { 'x-flotilla': { hots: 'a' } } }).refusals, /x-flotilla.hots: unknown key; use host/)
  assertMessages(map({ my_db: {}, 'my-db': {} }).refusals, /my-db and my_db both need the Service my-db/)
})

test.run()

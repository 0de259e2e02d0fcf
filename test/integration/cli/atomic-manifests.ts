/** Manifests and commands that the tests of `apply --atomic` share. */
import * as assert from 'uvu/assert'
import type { TestServer } from '../../support/api/api-server.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { type CommandResult, type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'

export const SLEEP = 'exec sleep 1000'
export const unit = (name: string, script: string, spec: object = {}) => ({
  apiVersion: 'flotilla.dev/v1',
  kind: 'Unit',
  metadata: { name: `${name}.service`, labels: { app: name } },
  spec: { content: `[Service]\nExecStart=/bin/sh -c "${script}"\n`, ...spec },
})
/** Stays pending, which keeps the apply waiting. */
export const pending = (name: string) => unit(name, SLEEP, { resources: { requests: { cpu: '100000' } } })
export const core = (kind: string, name: string, body: object = {}, namespace?: string) => ({
  apiVersion: 'v1',
  kind,
  metadata: { name, namespace },
  ...body,
})
export const config = (name: string, data: object, namespace?: string) => core('ConfigMap', name, { data }, namespace)
export const service = (name: string, app: string, port = 80) =>
  core('Service', name, { spec: { selector: { app }, ports: [{ port }] } })

/** The machines of these tests run no containers. */
export const POD = { nodeSelector: { no: 'where' }, containers: [{ name: 'c', image: 'a' }] }
export const workload = (kind: string, name: string, spec: object = {}, pod: object = {}) => ({
  ...core(kind, name),
  apiVersion: 'apps/v1',
  spec: {
    selector: { matchLabels: { app: name } },
    template: { metadata: { labels: { app: name } }, spec: { ...POD, ...pod } },
    ...spec,
  },
})
export const job = (name: string, spec: object) => ({
  ...core('Job', name),
  apiVersion: 'batch/v1',
  spec: { template: { spec: { ...POD, restartPolicy: 'Never' } }, ...spec },
})
export const failingJob = (name: string, spec: object = {}) => job(name, { activeDeadlineSeconds: 1, ...spec })

export const definition = (group: string, ...versions: readonly object[]) => ({
  ...core('CustomResourceDefinition', `dbs.${group}`),
  apiVersion: 'apiextensions.k8s.io/v1',
  spec: { group, scope: 'Namespaced', names: { kind: 'Db', plural: 'dbs' }, versions },
})
/** A version whose spec has one required field. */
export const version = (name: string, field: string, storage = true, rules?: readonly object[]) => {
  const spec = {
    type: 'object',
    required: [field],
    properties: { [field]: { type: 'integer' } },
    'x-kubernetes-validations': rules,
  }
  return { name, served: true, storage, schema: { openAPIV3Schema: { type: 'object', properties: { spec } } } }
}
export const db = (apiVersion: string, name: string, spec: object) => ({ ...core('Db', name), apiVersion, spec })

/** Rejects the matching writes of ConfigMaps with this name unless `expression` holds. */
export const policy = (name: string, expression: string, operations = ['CREATE', 'UPDATE']) => {
  const rule = { apiGroups: [''], apiVersions: ['v1'], operations, resources: ['configmaps'], resourceNames: [name] }
  return Object.entries({
    ValidatingAdmissionPolicy: { matchConstraints: { resourceRules: [rule] }, validations: [{ expression }] },
    ValidatingAdmissionPolicyBinding: { policyName: name, validationActions: ['Deny'] },
  }).map(([kind, spec]) => ({ ...core(kind, name), apiVersion: 'admissionregistration.k8s.io/v1', spec }))
}

export function commandsFor(fleet: () => TestServer) {
  const startApply = (flags: string, objects: readonly object[], kubeconfig = fleet().kubeconfig): RunningCommand => {
    const stdin = objects.map((each) => JSON.stringify(each)).join('\n')
    return startCommand(['apply', '-f', '-', ...flags.split(' ').filter(Boolean)], { kubeconfig, stdin })
  }
  const flotilla = (line: string): Promise<CommandResult> =>
    runCommand(line.split(' '), { kubeconfig: fleet().kubeconfig })
  return {
    startApply,
    flotilla,
    apply: async (code: number, flags: string, ...objects: readonly object[]): Promise<CommandResult> => {
      const run = await startApply(flags, objects).ended
      assert.is(run.code, code, run.stdout + run.stderr)
      return run
    },
    /** Undefined if the object does not exist. */
    read: async (object: string): Promise<Json> => {
      const { code, stdout } = await flotilla(`get ${object} -o json`)
      return code === 0 ? JSON.parse(stdout) : undefined
    },
  }
}

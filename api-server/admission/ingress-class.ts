/** Admission of Ingresses: the default class, the record of host claims, and the built-in controller's checks. */

import { HOST_CLAIMS } from '../../crds/keys/ingress.ts'
import { INACTIVE } from '../../crds/keys/server.ts'
import { activationCommand, isInactive } from '../../crds/kind/inactive.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { CustomResourceDefinition } from '../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { describeCertManagerFix, usesCertManager } from '../../lib/domain/ingress/acme.ts'
import { isBlocking, readAnnotations } from '../../lib/domain/ingress/annotations.ts'
import { writeClaims } from '../../lib/domain/ingress/claims.ts'
import * as builtIn from '../../lib/domain/ingress/class.ts'
import { planIngresses } from '../../lib/domain/ingress/plan.ts'
import { quote } from '../../lib/domain/ingress/problem.ts'
import type { RunningMigration } from '../migrations/migration.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import { listNeighbors } from './ingress-hosts.ts'
import { markInactive } from './mark-inactive.ts'

/** An Ingress that names another class is never ours, and stays unchanged. */
export const INACTIVE_INGRESSES_MIGRATION = markInactive(
  'stored-ingresses-inactive',
  Ingress,
  (ingress) => (builtIn.classNameOf(ingress as builtIn.Ingress) ?? builtIn.CLASS_NAME) === builtIn.CLASS_NAME,
)

export function ingressAdmission(registry: Registry, marking: RunningMigration): AdmissionPlugin {
  const listClasses = () => createRelatedLookup(registry, undefined).list(IngressClass) as builtIn.IngressClass[]
  return {
    handles: (kind, { operation }) => kind.key === Ingress.key && (operation === 'CREATE' || operation === 'UPDATE'),
    mutate: async (object, { previous }) => {
      const spec = recordAt(object, 'spec')
      if (spec === undefined) return
      await registry.cacheSync.ensure()
      const classes = listClasses()
      const ingress = object as builtIn.Ingress
      const fallback = previous === undefined ? builtIn.defaultClassOf(classes) : undefined
      if (fallback && builtIn.classNameOf(ingress) === undefined) spec.ingressClassName = fallback.metadata.name
      recordClaims(object, previous, builtIn.isOfBuiltInClass(ingress, classes) && !isInactive(object.metadata))
    },
    validate: async (object, { kind, previous, warn }) => {
      // A pending migration would otherwise mark a new Ingress.
      await marking.complete()
      const [ingress, classes] = [object as builtIn.Ingress, listClasses()]
      const missing = describeMissingClass(ingress, classes)
      if (missing) warn(missing)
      if (!builtIn.isOfBuiltInClass(ingress, classes)) return
      const certificates = {
        kind: CustomResourceDefinition,
        namespace: undefined,
        name: 'certificates.cert-manager.io',
      }
      if (usesCertManager(object) && !registry.find(certificates))
        warn(`cert-manager is not installed, so this Ingress gets no certificate; ${describeCertManagerFix(object)}`)
      const { name, namespace = '' } = object.metadata
      if (isInactive(object.metadata)) {
        const command = activationCommand(`ingress/${name}`, namespace)
        warn(`Ingress "${name}" is not served because of its ${INACTIVE} annotation; to activate it, run: ${command}`)
      } else {
        const outage = previous && describeOutage(previous as builtIn.Ingress, ingress, classes)
        if (outage) throw rejection(kind, object, outage)
        const { verdicts } = planIngresses([...listNeighbors(registry, ingress), ingress], classes)
        for (const { message } of verdicts.get(`${namespace}/${name}`)?.problems ?? []) warn(message)
      }
    },
  }
}

/** A new Ingress with such an annotation only gets a warning, because it has no traffic to lose. */
function describeOutage(
  previous: builtIn.Ingress,
  ingress: builtIn.Ingress,
  classes: readonly builtIn.IngressClass[],
): string | undefined {
  const read = (each: builtIn.Ingress) => readAnnotations(each, builtIn.classOf(each, classes)?.metadata.annotations)
  if (!builtIn.isOfBuiltInClass(previous, classes) || isInactive(previous.metadata) || read(previous).isBlocked)
    return undefined
  const problem = read(ingress).problems.find(isBlocking)
  return problem && `the change would take it out of service: ${problem.message}`
}

/** The controllers create the built-in class, so its absence is temporary. */
function describeMissingClass(ingress: builtIn.Ingress, classes: readonly builtIn.IngressClass[]): string | undefined {
  const name = builtIn.classNameOf(ingress)
  if (builtIn.classOf(ingress, classes) || name === builtIn.CLASS_NAME) return undefined
  if (name !== undefined)
    return `IngressClass ${quote(name)} does not exist, so the Ingress is not served; to have Flotilla serve that class, run: ${builtIn.addClassCommand(name)}`
  return classes.length > 0
    ? `no IngressClass is the default, so Flotilla does not serve the Ingress; set spec.ingressClassName to ${builtIn.CLASS_NAME}`
    : undefined
}

function recordClaims(object: ApiObject, previous: ApiObject | undefined, isServed: boolean): void {
  const { metadata } = object
  // Validation rejects a malformed spec after this plugin has run.
  if (isServed && Ingress.schema.shape.spec.safeParse(object.spec).success) {
    const claims = writeClaims(object as builtIn.Ingress, previous, new Date())
    metadata.annotations = { ...metadata.annotations, [HOST_CLAIMS]: claims }
  } else delete metadata.annotations?.[HOST_CLAIMS]
}

/** Every machine runs the ingress proxy, and so can read the TLS and basic-auth Secrets of the Ingresses that it serves. */
import type { Ingress, IngressClass } from '../../lib/domain/ingress/class.ts'
import { planIngresses, secretsOf } from '../../lib/domain/ingress/plan.ts'

export class IngressSecrets {
  readonly #ingresses = new Map<string, Ingress>()
  readonly #classes = new Map<string, IngressClass>()
  /** Computed on the first request after a change. */
  #secrets: ReadonlySet<string> | undefined

  setIngress(key: string, ingress: Ingress | undefined): void {
    this.#set(this.#ingresses, key, ingress)
  }

  setClass(key: string, ingressClass: IngressClass | undefined): void {
    this.#set(this.#classes, key, ingressClass)
  }

  has(namespace: string | undefined, name: string): boolean {
    this.#secrets ??= secretsOf(planIngresses([...this.#ingresses.values()], [...this.#classes.values()]))
    return this.#secrets.has(`${namespace}/${name}`)
  }

  #set<T>(objects: Map<string, T>, key: string, object: T | undefined): void {
    if (object === undefined) objects.delete(key)
    else objects.set(key, object)
    this.#secrets = undefined
  }
}

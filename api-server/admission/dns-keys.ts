/** Protects the keys of DNSNames, which may be shared with an ACME zone. Without its key, a name cannot fail over. */
import { DNS_SECRET_NAMESPACE, DNSName } from '../../crds/dns/dns-name.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { parseToken, parseTsigKey } from '../../lib/domain/acme/credentials.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { listStored } from './visible-objects.ts'

export function dnsKeyProtection(registry: Registry): AdmissionPlugin {
  const listDependents = (secret: ApiObject | undefined): DNSName[] => {
    if (secret?.metadata.namespace !== DNS_SECRET_NAMESPACE) return []
    return listStored<DNSName>(registry, DNSName).filter(
      (name) => !name.metadata.deletionTimestamp && hasKey(secret, name),
    )
  }
  return {
    handles: (kind) => kind.key === Secret.key && registry.feed.cache(DNSName).entries.size > 0,
    validate: (secret, { kind, previous }) => {
      const broken = listDependents(previous).find((name) => !hasKey(secret, name))
      if (broken) throw rejection(kind, secret, describeUse(broken))
    },
    // Only a warning, because tools replace a Secret by deleting and recreating it.
    validateDelete: (secret, { warn }) => {
      for (const name of listDependents(secret)) warn(describeUse(name))
    },
  }
}

/** Whether the Secret has the name's entry, in the format of its provider. */
function hasKey(secret: ApiObject, { spec: { provider, secretRef } }: DNSName): boolean {
  const base64 = (secret as Secret).data?.[secretRef.key]
  if (secret.metadata.name !== secretRef.name || typeof base64 !== 'string') return false
  const parse = provider === 'rfc2136' ? parseTsigKey : parseToken
  try {
    parse(Buffer.from(base64, 'base64').toString())
    return true
  } catch {
    return false
  }
}

function describeUse({ metadata: { name }, spec }: DNSName): string {
  const remedy = `give it another key with "flotilla ingress dns add '${name}' --key-file FILE"`
  return `dnsname/${name} uses the key in the entry "${spec.secretRef.key}" for ${spec.provider}; ${remedy}`
}

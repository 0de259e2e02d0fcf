/** The keys of Ingresses, their automatic certificates and DNS names. */
import { annotation, finalizer, identifier, type KeyDeclaration, label } from './declaration.ts'

export const INGRESS_CONTROLLER = 'flotilla.dev/ingress'
/** The options, with their names and parsers, are declared in lib/domain/ingress/features. */
export const INGRESS_PREFIX = 'ingress.flotilla.dev/'
export const HOST_CLAIMS = 'ingress.flotilla.dev/host-claims'
export const AUTOMATIC_DEFAULT = 'ingress.flotilla.dev/automatic-default'
export const TRUSTED_PROXIES = 'ingress.flotilla.dev/trusted-proxies'
export const PROXY_PROTOCOL_FROM = 'ingress.flotilla.dev/proxy-protocol-from'
export const INGRESS_EXCLUDE_LABEL = 'ingress.flotilla.dev/exclude'
export const TAKE_PORTS_ANNOTATION = 'ingress.flotilla.dev/take-ports'
export const IGNORE_FIREWALL_ANNOTATION = 'ingress.flotilla.dev/ignore-firewall'
export const ADMIT_PROXIES = 'flotilla.dev/admit-proxies'
export const EXPOSES = 'flotilla.dev/exposes'
/** A unit's own labels may be shared with other units and pods. */
export const EXPOSED_UNIT_LABEL = 'flotilla.dev/exposed-unit'
export const ACME_DIRECTORY = 'flotilla.dev/acme-directory'
export const ACME_EMAIL = 'flotilla.dev/acme-email'
export const ACME_CA_BUNDLE = 'flotilla.dev/acme-ca-bundle'
export const ACME_EAB_KEY_ID = 'flotilla.dev/acme-eab-key-id'
export const ACME_ZONES = 'flotilla.dev/acme-dns-zones'
export const ACME_CREDENTIALS_VERSION = 'flotilla.dev/acme-credentials-version'
export const ACME_THUMBPRINT = 'flotilla.dev/acme-thumbprint'
export const ACME_ATTEMPTS = 'flotilla.dev/certificates'
export const ISSUED_HASH = 'flotilla.dev/acme-certificate-sha256'
export const RENEW_AT = 'flotilla.dev/acme-renew-at'
export const ACME_ACCOUNT_TYPE = 'flotilla.dev/acme-account'
export const ACME_DELAYED_DIRECTORY = 'flotilla.dev/acme-delayed-directory'
export const ACME_DELAYED_UNTIL = 'flotilla.dev/acme-delayed-until'
export const ACME_ORDER_TYPE = 'flotilla.dev/acme-order'
export const ACME_ORDER_FOR = 'flotilla.dev/acme-certificate'
export const PUBLIC_ADDRESS = 'flotilla.dev/public-address'
export const RELEASE_FINALIZER = 'flotilla.dev/release-dns-name'

// biome-ignore lint/complexity/noExcessiveLinesPerFunction: a table
export function declareIngressKeys(): KeyDeclaration[] {
  return [
    identifier(
      INGRESS_CONTROLLER,
      { on: ['IngressClass'], writers: ['user', 'command', 'controller'] },
      'The `spec.controller` of the classes that the built-in proxy serves.',
    ),
    annotation(
      INGRESS_PREFIX,
      { on: ['Ingress', 'IngressClass'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      'An [option of the proxy](ingress-annotations.md); on an IngressClass, the default for its Ingresses.',
    ),
    annotation(
      HOST_CLAIMS,
      { on: ['Ingress'], writers: ['server', 'controller'], value: 'json', undo: 'forget', isPublic: true },
      "The Ingress's hosts, by the time at which it claimed them.",
    ),
    annotation(
      AUTOMATIC_DEFAULT,
      { on: ['IngressClass'], writers: ['controller'], value: 'boolean', undo: 'restore' },
      'The class is the default only until another controller has a class.',
    ),
    annotation(
      TRUSTED_PROXIES,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      'The ranges whose `X-Forwarded-*` headers are trusted.',
    ),
    annotation(
      PROXY_PROTOCOL_FROM,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      'The ranges whose connections must begin with a PROXY protocol header.',
    ),
    label(
      INGRESS_EXCLUDE_LABEL,
      { on: ['Machine'], writers: ['user', 'command'], value: 'boolean', isPublic: true },
      'Keeps the proxy off the machine.',
    ),
    annotation(
      TAKE_PORTS_ANNOTATION,
      { on: ['Machine'], writers: ['command'], value: 'time', undo: 'forget' },
      'Any change lets the proxy take a port that another program held.',
    ),
    annotation(
      IGNORE_FIREWALL_ANNOTATION,
      { on: ['Machine'], writers: ['command'], value: 'boolean', undo: 'restore' },
      'Turns off the check of the host firewall, for a machine whose ports are closed on purpose.',
    ),
    annotation(
      ADMIT_PROXIES,
      { on: ['Ingress'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      "Admits the proxies to the isolated pods behind the Ingress's routes.",
    ),
    annotation(
      EXPOSES,
      { on: ['Ingress', 'Service'], writers: ['command'], value: 'text', undo: 'restore' },
      'The exposed object; `flotilla expose` updates only objects that have this mark.',
    ),
    label(
      EXPOSED_UNIT_LABEL,
      { on: ['Unit'], writers: ['command'], value: 'text', isPublic: true },
      "The unit's name, for the selector of the Service that `flotilla expose` creates.",
    ),
    annotation(
      ACME_DIRECTORY,
      {
        on: ['IngressClass', 'Secret'],
        writers: ['user', 'command', 'controller'],
        value: 'text',
        undo: 'restore',
        isPublic: true,
      },
      'The URL of the CA that certificates are ordered from or, on a Secret, that has issued it.',
    ),
    annotation(
      ACME_EMAIL,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      'The contact address of the ACME account.',
    ),
    annotation(
      ACME_CA_BUNDLE,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      "Additional root certificates with which the CA's HTTPS endpoint is verified.",
    ),
    annotation(
      ACME_EAB_KEY_ID,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      'The key ID of the external account binding.',
    ),
    annotation(
      ACME_ZONES,
      { on: ['IngressClass'], writers: ['user', 'command'], value: 'json', undo: 'restore', isPublic: true },
      'The DNS zones in which certificates are validated with DNS-01.',
    ),
    annotation(
      ACME_CREDENTIALS_VERSION,
      { on: ['IngressClass'], writers: ['command'], value: 'text', undo: 'restore' },
      'The resource version of the Secret with the credentials, so that new credentials end the backoff.',
    ),
    annotation(
      ACME_THUMBPRINT,
      { on: ['IngressClass'], writers: ['controller'], value: 'text', undo: 'restore' },
      "The thumbprint of the account's key, with which the proxies answer HTTP-01 challenges.",
    ),
    annotation(
      ACME_ATTEMPTS,
      { on: ['Ingress'], writers: ['controller'], value: 'json', undo: 'forget', isPublic: true },
      'The unfinished orders and their errors, by the name of the Secret; removing it ends their backoff.',
    ),
    annotation(
      ISSUED_HASH,
      { on: ['Secret'], writers: ['controller'], value: 'text', undo: 'restore' },
      'The SHA-256 of the `tls.crt` that Flotilla stored.',
    ),
    annotation(
      RENEW_AT,
      { on: ['Secret'], writers: ['controller'], value: 'time', undo: 'restore', isPublic: true },
      'The renewal time, chosen from the window that the CA suggests.',
    ),
    identifier(
      ACME_ACCOUNT_TYPE,
      { on: ['Secret'], writers: ['controller'] },
      "The type of the Secret with the account's key.",
    ),
    annotation(
      ACME_DELAYED_DIRECTORY,
      { on: ['Secret'], writers: ['controller'], value: 'text', undo: 'restore' },
      "On the account's Secret: the CA that has asked for a delay of all requests.",
    ),
    annotation(
      ACME_DELAYED_UNTIL,
      { on: ['Secret'], writers: ['controller'], value: 'time', undo: 'restore' },
      "On the account's Secret: the end of the delay that the CA has asked for.",
    ),
    identifier(
      ACME_ORDER_TYPE,
      { on: ['Secret'], writers: ['controller'] },
      'The type of a Secret that records an unfinished order.',
    ),
    annotation(
      ACME_ORDER_FOR,
      { on: ['Secret'], writers: ['controller'], value: 'text', undo: 'restore' },
      "On an order's Secret: `NAMESPACE/NAME` of the certificate's Secret.",
    ),
    annotation(
      PUBLIC_ADDRESS,
      { on: ['Machine'], writers: ['command'], value: 'text', undo: 'restore' },
      'The IPv4 address to publish for a machine that is behind NAT, or that joined over a private network.',
    ),
    finalizer(
      RELEASE_FINALIZER,
      { on: ['DNSName'], writers: ['controller'] },
      "Delays a deletion for one attempt to remove the fleet's TXT records; the A records stay.",
    ),
  ]
}

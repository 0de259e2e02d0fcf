# The network checks of `flotilla machine add`. Uses only perl-base, which every Debian and Ubuntu host has.
# Usage: network.pl OPERATION ARGUMENT...; each operation prints NAME=VALUE lines.
use strict;
use warnings;
use IO::Select;
use IO::Socket::IP;
use Socket qw(AF_INET AF_INET6 SOCK_STREAM inet_ntop);

my $PROBE_SECONDS = 5;
my $MAX_LISTEN_SECONDS = 900;
my $DISCARD_PORT = 9;
my %LISTENING_STATE = (tcp => "0A", udp => "07");

$| = 1;
$SIG{PIPE} = "IGNORE";

sub read_lines {
  my ($path) = @_;
  open(my $file, "<", $path) or return ();
  chomp(my @lines = <$file>);
  return @lines;
}

# Prints socket=PROTOCOL ADDRESS PORT SERVICE PROGRAM for each listening socket. An unknown owner is "-".
sub list_sockets {
  my %process_by_inode;
  for my $descriptor (glob "/proc/[0-9]*/fd/*") {
    my ($inode) = (readlink($descriptor) // "") =~ /^socket:\[(\d+)\]/ or next;
    $process_by_inode{$inode} = $descriptor =~ s{/fd/\d+$}{}r;
  }
  for my $table (qw(tcp tcp6 udp udp6)) {
    my $protocol = substr($table, 0, 3);
    for my $line (read_lines("/proc/net/$table")) {
      my ($local, $state, $inode) = (split " ", $line)[1, 3, 9];
      next if $state ne $LISTENING_STATE{$protocol};
      my ($hex_address, $hex_port) = split /:/, $local;
      my $packed = pack "L*", map { hex } unpack "(A8)*", $hex_address;
      my $address = inet_ntop($table eq $protocol ? AF_INET : AF_INET6, $packed);
      my $process = $process_by_inode{$inode} // "/nonexistent";
      my ($service) = map { m{/(?:system|flotilla)\.slice/(?:.*/)?([^/]+\.service)$} } read_lines("$process/cgroup");
      my ($program) = read_lines("$process/comm");
      printf "socket=%s %s %d %s %s\n", $protocol, $address, hex $hex_port, $service // "-", $program // "-";
    }
  }
}

# The local address on the route to a host. Connecting a UDP socket sends nothing.
sub find_source {
  my ($host) = @_;
  my $socket = IO::Socket::IP->new(PeerHost => $host, PeerPort => $DISCARD_PORT, Proto => "udp");
  return $socket ? $socket->sockhost : "";
}

sub print_source {
  printf "source=%s\n", find_source(@_);
}

sub bind_first {
  my ($protocol, $port, @addresses) = @_;
  my @options = $protocol eq "tcp" ? (Listen => 128, ReuseAddr => 1) : ();
  for my $address (@addresses) {
    my $socket = IO::Socket::IP->new(LocalHost => $address, LocalPort => $port, Proto => $protocol, @options) or next;
    $socket->blocking(0);
    return $socket;
  }
  return ();
}

# Arguments: TOKEN PROTOCOL,PORT,ADDRESS[,ADDRESS...]...
# Answers with the token on each port until standard input closes, which a lost SSH connection also causes.
sub answer_probes {
  my ($token, @ports) = @_;
  alarm $MAX_LISTEN_SECONDS;
  my $select = IO::Select->new(\*STDIN);
  for my $port (@ports) {
    my $socket = bind_first(split /,/, $port) or next;
    $select->add($socket);
    printf "listening=%d\n", $socket->sockport;
  }
  print "flotilla-script-waiting\n";
  while (my @readable = $select->can_read) {
    for my $socket (@readable) {
      return if fileno($socket) == fileno(STDIN);
      if ($socket->socktype == SOCK_STREAM) {
        my $client = $socket->accept or next;
        syswrite($client, $token);
      } elsif (my $sender = recv($socket, my $request, length $token, 0)) {
        send($socket, $token, 0, $sender) if $request eq $token;
      }
    }
  }
}

sub probe {
  my ($protocol, $host, $port, $token) = @_;
  my $socket = IO::Socket::IP->new(PeerHost => $host, PeerPort => $port, Proto => $protocol, Timeout => $PROBE_SECONDS);
  return $!{ECONNREFUSED} ? "refused" : "silent" if !$socket;
  return "open" if !$token;
  for (1 .. $PROBE_SECONDS) {
    syswrite($socket, $token) if $protocol eq "udp";
    next if !IO::Select->new($socket)->can_read(1);
    sysread($socket, my $reply, length $token) or return "refused";
    return $reply eq $token ? "open" : "other-host";
  }
  return $protocol eq "tcp" ? "other-host" : "silent";
}

# Arguments: PROTOCOL,HOST,PORT,[TOKEN]...
# Probes all at once, and prints probeINDEX=OUTCOME SOURCE_ADDRESS for each.
sub send_probes {
  my @targets = @_;
  for my $index (0 .. $#targets) {
    my $child = fork // die "cannot fork: $!\n";
    next if $child;
    alarm 4 * $PROBE_SECONDS;
    my @target = split /,/, $targets[$index];
    printf "probe%d=%s %s\n", $index, probe(@target), find_source($target[1]);
    exit;
  }
  1 while wait > 0;
}

my %operations = (sockets => \&list_sockets, source => \&print_source, answer => \&answer_probes, send => \&send_probes);
my $operation = shift @ARGV;
$operations{$operation}->(@ARGV);

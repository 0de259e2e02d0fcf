# Usage: client.pl NAME=ADDRESS... Calls each address about 20 times a second, on new connections and without retries.
# Prints "NAME ok RESPONSE" or "NAME failed TIME CAUSE" for each request.
use strict;
use IO::Socket::INET;

$| = 1;
$SIG{PIPE} = 'IGNORE';
$SIG{ALRM} = sub { die "timed out\n" };

sub request {
  my $server = IO::Socket::INET->new(PeerAddr => shift) or die "$!\n";
  print $server "GET / HTTP/1.0\r\n\r\n";
  my @lines = <$server>;
  die $lines[0] // "no response\n" unless $lines[0] =~ / 200 /;
  return $lines[-1];
}

while (1) {
  for my $target (@ARGV) {
    my ($name, $address) = split /=/, $target;
    alarm 5;
    my $response = eval { request($address) };
    alarm 0;
    print defined $response ? "$name ok $response" : "$name failed " . gmtime() . " $@";
  }
  select undef, undef, undef, 0.05;
}

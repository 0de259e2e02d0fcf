from django.db import migrations


class Migration(migrations.Migration):
    operations = [migrations.RunSQL("CREATE TABLE orders (shipped boolean DEFAULT false, release_0 boolean)")]

"""What a slow or dead site costs a run of three real sites, beside another release. It needs Linux and HAProxy."""

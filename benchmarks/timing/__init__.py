"""How long users wait for each command, function and request, beside the best simple alternative."""

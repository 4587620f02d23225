{{ include "quorate.claim" (list . "state" .Values.persistence) }}
